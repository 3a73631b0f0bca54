package example;

import com.google.protobuf.ByteString;
import groupcache.loader.v1.Loader.LoadRequest;
import groupcache.loader.v1.Loader.LoadResponse;
import groupcache.loader.v1.Loader.NotFound;
import groupcache.loader.v1.LoaderServiceGrpc;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.Map;

/** A gRPC loader, which cache nodes call on a miss. */
public final class Loader extends LoaderServiceGrpc.LoaderServiceImplBase {
  private static final Map<String, String> USERS =
      Map.of("ada", "Ada Lovelace", "jürgen/1", "Jürgen");

  // LoadMany is left unimplemented, so nodes call Load for each key.
  @Override
  public void load(LoadRequest request, StreamObserver<LoadResponse> responses) {
    String name = USERS.get(request.getKey().toStringUtf8());
    LoadResponse.Builder response = LoadResponse.newBuilder();
    if (name == null) {
      response.setNotFound(NotFound.getDefaultInstance());
    } else {
      response.setValue(ByteString.copyFromUtf8(name));
    }
    responses.onNext(response.build());
    responses.onCompleted();
  }

  /** Serves until the process ends. */
  public static void main(String[] arguments) throws IOException, InterruptedException {
    if (arguments.length != 1) {
      throw new IllegalArgumentException("usage: Loader ADDRESS");
    }
    URI address = URI.create("//" + arguments[0]);
    NettyServerBuilder.forAddress(new InetSocketAddress(address.getHost(), address.getPort()))
        .addService(new Loader())
        .build()
        .start()
        .awaitTermination();
  }
}
