// The unary calls that the client makes.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;
import groupcache.v1.Cache;

/** A unary method, with its response type. */
public enum Method {
    GET(inCacheService("Get"), Cache.GetResponse.getDefaultInstance()),
    SET(inCacheService("Set"), Cache.SetResponse.getDefaultInstance()),
    REMOVE(inCacheService("Remove"), Cache.RemoveResponse.getDefaultInstance()),
    REMOVE_MANY(inCacheService("RemoveMany"), Cache.RemoveManyResponse.getDefaultInstance()),
    REMOVE_MATCHING(inCacheService("RemoveMatching"), Cache.RemoveMatchingResponse.getDefaultInstance()),
    FLUSH(inCacheService("Flush"), Cache.FlushResponse.getDefaultInstance()),
    UPDATE(inCacheService("Update"), Cache.UpdateResponse.getDefaultInstance()),
    HEALTH("grpc.health.v1.Health/Check", Cache.NoArguments.getDefaultInstance());

    private final String path;
    private final MessageLite emptyResponse;

    Method(String path, MessageLite emptyResponse) {
        this.path = path;
        this.emptyResponse = emptyResponse;
    }

    public MessageLite emptyResponse() {
        return emptyResponse;
    }

    String path() {
        return path;
    }

    /** Shading would take a constant that starts with the protobuf package for a class name, and relocate it. */
    static String inPackage(String name) {
        return String.join(".", "groupcache", "v1", name);
    }

    private static String inCacheService(String method) {
        return inPackage("CacheService/" + method);
    }
}
