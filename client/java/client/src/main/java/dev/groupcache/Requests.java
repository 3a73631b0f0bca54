// Builds and checks the requests of writes.
package dev.groupcache;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.groupcache.internal.Chunks;
import dev.groupcache.internal.Method;
import dev.groupcache.internal.WriteRequest;
import groupcache.v1.Cache.Condition;
import groupcache.v1.Cache.FlushRequest;
import groupcache.v1.Cache.RemoveManyRequest;
import groupcache.v1.Cache.RemoveMatchingRequest;
import groupcache.v1.Cache.RemoveRequest;
import groupcache.v1.Cache.SetRequest;
import groupcache.v1.Cache.UpdateRequest;
import java.util.Collection;
import java.util.List;
import java.util.function.Function;

/** A write is a list of requests, because a long list of names takes several. */
record Requests<V>(Handle<V> handle) {
    List<WriteRequest> set(String key, V value, WriteOptions options) {
        SetRequest.Builder request = SetRequest.newBuilder()
                .setGroup(group())
                .setKey(keyOf(key))
                .setValue(handle.encode(value))
                .setContentType(options.contentType())
                .addAllTags(options.tags());
        if (options.ttlMillis() != null) {
            request.setTtlMs(options.ttlMillis());
        }
        if (options.sourceVersion() != null) {
            request.setSourceVersion(options.sourceVersion());
        }
        return one(Method.SET, request);
    }

    List<WriteRequest> remove(String key) {
        return one(Method.REMOVE, removal(key));
    }

    List<WriteRequest> removeVersioned(String key, long version) {
        return one(Method.REMOVE, removal(key).setSourceVersion(Arguments.version(version)));
    }

    List<WriteRequest> removeMany(Collection<String> keys) {
        return chunked(
                Method.REMOVE_MANY,
                "key",
                keys,
                chunk -> RemoveManyRequest.newBuilder().setGroup(group()).addAllKeys(bytesOf(chunk)));
    }

    List<WriteRequest> removeTags(Collection<String> tags) {
        return chunked(Method.REMOVE_MATCHING, "tag", tags, chunk -> matching().addAllTags(chunk));
    }

    List<WriteRequest> removePrefixes(Collection<String> prefixes) {
        return chunked(
                Method.REMOVE_MATCHING, "prefix", prefixes, chunk -> matching().addAllPrefixes(bytesOf(chunk)));
    }

    List<WriteRequest> flush() {
        return one(Method.FLUSH, FlushRequest.newBuilder().setGroup(group()));
    }

    List<WriteRequest> add(String key, long amount, WriteOptions options) {
        return one(Method.UPDATE, update(key, options).setAdd(amount));
    }

    List<WriteRequest> setIfMissing(String key, V value, WriteOptions options) {
        return one(
                Method.UPDATE,
                update(key, options).setCondition(Condition.CONDITION_MISSING).setSet(handle.encode(value)));
    }

    private UpdateRequest.Builder update(String key, WriteOptions options) {
        if (!options.tags().isEmpty() || options.sourceVersion() != null) {
            throw new IllegalArgumentException("atomic operations take neither tags nor a source version");
        }
        UpdateRequest.Builder request =
                UpdateRequest.newBuilder().setGroup(group()).setKey(keyOf(key)).setContentType(options.contentType());
        return options.ttlMillis() == null ? request : request.setTtlMs(options.ttlMillis());
    }

    private RemoveRequest.Builder removal(String key) {
        return RemoveRequest.newBuilder().setGroup(group()).setKey(keyOf(key));
    }

    private RemoveMatchingRequest.Builder matching() {
        return RemoveMatchingRequest.newBuilder().setGroup(group());
    }

    private String group() {
        return handle.state().name;
    }

    private static List<WriteRequest> one(Method method, MessageLite.Builder request) {
        return List.of(new WriteRequest(method, request.build()));
    }

    private static List<WriteRequest> chunked(
            Method method, String what, Collection<String> names, Function<List<String>, MessageLite.Builder> build) {
        List<String> checked =
                names.stream().map(name -> Arguments.name(what, name)).toList();
        return Chunks.of(checked, name -> name).stream()
                .map(chunk -> new WriteRequest(method, build.apply(chunk).build()))
                .toList();
    }

    private static ByteString keyOf(String key) {
        return ByteString.copyFromUtf8(Arguments.name("key", key));
    }

    private static List<ByteString> bytesOf(List<String> names) {
        return names.stream().map(ByteString::copyFromUtf8).toList();
    }
}
