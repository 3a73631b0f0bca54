package example;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.GetRequest;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.CacheServiceGrpc;
import groupcache.v1.LoadTokenOuterClass.GetOrLoadRequest;
import groupcache.v1.LoadTokenServiceGrpc;
import io.grpc.Channel;
import io.grpc.EquivalentAddressGroup;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.StatusOr;
import io.grpc.StatusRuntimeException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;

/** Makes calls with the example's channel: Calls ADDRESSES. See e2e/tests/clients/hung_node.rs. */
final class Calls {
  private Calls() {}

  public static void main(String[] arguments) throws IOException, InterruptedException {
    NameResolverRegistry.getDefaultRegistry().register(new Nodes(arguments[0]));
    Channel channel = Channels.open("nodes:///all");
    for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
      String method = input.next();
      ByteString key = ByteString.copyFromUtf8(input.next());
      new Thread(() -> System.out.println(result(channel, method, key))).start();
    }
  }

  private static String result(Channel channel, String method, ByteString key) {
    try {
      return call(channel, method, key).getValue().toStringUtf8();
    } catch (StatusRuntimeException error) {
      return error.getMessage().replace('\n', ' ');
    }
  }

  private static GetResponse call(Channel channel, String method, ByteString key) {
    if (method.equals("Get")) {
      var request = GetRequest.newBuilder().setGroup("files").setKey(key);
      return CacheServiceGrpc.newBlockingStub(channel).get(request.build());
    }
    var request = GetOrLoadRequest.newBuilder().setGroup("files").setKey(key).setLoadMs(1000);
    return LoadTokenServiceGrpc.newBlockingStub(channel).getOrLoad(request.build()).getResponse();
  }

  /** Resolves to all nodes, like the name of a headless Service. */
  private static final class Nodes extends NameResolverProvider {
    private final List<EquivalentAddressGroup> nodes = new ArrayList<>();

    Nodes(String addresses) {
      for (String address : addresses.split(",")) {
        URI node = URI.create("//" + address);
        var socket = new InetSocketAddress(node.getHost(), node.getPort());
        nodes.add(new EquivalentAddressGroup(socket));
      }
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    @Override
    protected int priority() {
      return 5;
    }

    @Override
    public String getDefaultScheme() {
      return "nodes";
    }

    @Override
    public NameResolver newNameResolver(URI target, NameResolver.Args arguments) {
      return new NameResolver() {
        @Override
        public String getServiceAuthority() {
          return "nodes";
        }

        @Override
        public void start(Listener2 listener) {
          listener.onResult(
              ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(nodes)).build());
        }

        @Override
        public void shutdown() {}
      };
    }
  }
}
