package example;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.GetRequest;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.RemoveRequest;
import groupcache.v1.CacheServiceGrpc;
import io.grpc.ManagedChannel;
import java.io.IOException;

/** A client of the cache, with the generated stub. */
public final class Client {
  private Client() {}

  /** Reads a user through the cache, and then invalidates it. */
  public static void main(String[] arguments) throws IOException, InterruptedException {
    if (arguments.length != 2) {
      throw new IllegalArgumentException("usage: Client ADDRESS KEY");
    }
    ByteString key = ByteString.copyFromUtf8(arguments[1]);
    ManagedChannel channel = Channels.open(arguments[0]);
    try {
      var cache = CacheServiceGrpc.newBlockingStub(channel);

      GetResponse user = cache.get(GetRequest.newBuilder().setGroup("users").setKey(key).build());
      // A missing key is a result, not an error.
      System.out.println(user.hasNotFound() ? "not found" : user.getValue().toStringUtf8());

      // Call Remove after you change the user in your database.
      cache.remove(RemoveRequest.newBuilder().setGroup("users").setKey(key).build());
    } finally {
      channel.shutdown();
    }
  }
}
