package example;

import com.google.gson.Gson;
import com.google.gson.reflect.TypeToken;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** Connects to the cache with the recommended settings. */
final class Channels {
  private Channels() {}

  /** Returns a channel to all nodes that the address resolves to. */
  static ManagedChannel open(String address) throws IOException, InterruptedException {
    ManagedChannel channel =
        Grpc.newChannelBuilder(address, InsecureChannelCredentials.create())
            // The service config sets deadlines, load balancing and retries.
            .defaultServiceConfig(serviceConfig())
            // Pings detect a node that hangs. The library allows no interval below 10 s.
            .keepAliveTime(10, TimeUnit.SECONDS)
            .keepAliveTimeout(2, TimeUnit.SECONDS)
            .keepAliveWithoutCalls(true)
            .intercept(MetadataUtils.newAttachHeadersInterceptor(tokenHeader()))
            .build();
    // With little CPU, a new JVM takes longer for its first connection than a Get may take.
    channel.getState(true);
    awaitChange(channel, ConnectivityState.IDLE);
    awaitChange(channel, ConnectivityState.CONNECTING);
    return channel;
  }

  private static Map<String, ?> serviceConfig() throws IOException {
    try (InputStream file = Channels.class.getResourceAsStream("/service-config.json")) {
      String json = new String(file.readAllBytes(), StandardCharsets.UTF_8);
      return new Gson().fromJson(json, new TypeToken<Map<String, Object>>() {});
    }
  }

  /** Returns no header if GROUPCACHE_TOKEN is not set. */
  private static Metadata tokenHeader() {
    Metadata headers = new Metadata();
    String token = System.getenv().getOrDefault("GROUPCACHE_TOKEN", "").strip();
    if (!token.isEmpty()) {
      var name = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
      headers.put(name, "Bearer " + token);
    }
    return headers;
  }

  /** Waits for a limited time, because a node that hangs never completes a connection. */
  private static void awaitChange(ManagedChannel channel, ConnectivityState from)
      throws InterruptedException {
    CountDownLatch changed = new CountDownLatch(1);
    channel.notifyWhenStateChanged(from, changed::countDown);
    changed.await(30, TimeUnit.SECONDS);
  }
}
