import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;

/** Read-through caching with load tokens, for Java 11 or later. See docs/load-tokens.md. */
public final class Cache {
  /** After this time, the cache takes the caller for dead and asks the next one. */
  private static final int LOAD_MS = 4000;

  private static final Duration TIMEOUT = Duration.ofSeconds(30);

  private final HttpClient http =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final String groupUrl;

  /** On Kubernetes, it comes from the Secret NAME-client. A local node needs none. */
  private final String bearerToken = System.getenv().getOrDefault("GROUPCACHE_TOKEN", "").strip();

  /** Takes a URL such as http://localhost:8080/v1/groups/files. */
  public Cache(String groupUrl) {
    // The HTTP client's own error would show the value.
    if (!bearerToken.matches("[!-~]*")) {
      throw new IllegalStateException("GROUPCACHE_TOKEN must be printable ASCII without spaces");
    }
    this.groupUrl = groupUrl;
  }

  /** Returns the key's value. On a miss, one caller in the whole cluster loads it. */
  public Optional<String> getOrLoad(String key, Callable<Optional<String>> load) throws Exception {
    var response = send(request(key).header("groupcache-load-ms", String.valueOf(LOAD_MS)));
    if (response.statusCode() == 200) {
      var bytes = ByteBuffer.wrap(response.body());
      return Optional.of(StandardCharsets.UTF_8.newDecoder().decode(bytes).toString());
    }
    // A 404 without this header is about the URL, not about the key.
    if (response.statusCode() == 404 && response.headers().firstValue("cache-status").isPresent()) {
      return Optional.empty();
    }
    String token =
        response.headers().firstValue("groupcache-load-token").orElseThrow(() -> error(response));
    Optional<String> value;
    try {
      value = load.call();
      checkText(value.orElse(""));
    } catch (Exception | Error error) {
      complete(key, token, "failed", error.toString());
      throw error;
    }
    complete(key, token, value.isPresent() ? "loaded" : "not-found", value.orElse(""));
    return value;
  }

  /** Invalidates the key on every node. Call it after the source has changed; retry on errors. */
  public void remove(String key) throws IOException, InterruptedException {
    write(request(key).DELETE());
  }

  /** Gives the result to the cache and the waiting callers. If that fails, it is still valid. */
  private void complete(String key, String token, String operation, String body)
      throws InterruptedException {
    try {
      write(
          request(key)
              .header("groupcache-load-token", token)
              .header("groupcache-operation", operation)
              .POST(HttpRequest.BodyPublishers.ofString(body)));
    } catch (IOException error) {
      System.err.println("not cached: " + error);
      // After a value that is too large, the next caller need not wait for the token to expire.
      if (!operation.equals("declined")) {
        complete(key, token, "declined", "");
      }
    }
  }

  /** Rejects half a surrogate pair, which would silently become a question mark. */
  private static void checkText(String text) throws CharacterCodingException {
    StandardCharsets.UTF_8.newEncoder().encode(CharBuffer.wrap(text));
  }

  private HttpRequest.Builder request(String key) throws CharacterCodingException {
    checkText(key);
    String encoded = URLEncoder.encode(key, StandardCharsets.UTF_8).replace("+", "%20");
    var request = HttpRequest.newBuilder(URI.create(groupUrl + "/keys/" + encoded));
    if (!bearerToken.isEmpty()) {
      request.header("authorization", "Bearer " + bearerToken);
    }
    return request.timeout(TIMEOUT);
  }

  private HttpResponse<byte[]> send(HttpRequest.Builder request)
      throws IOException, InterruptedException {
    return http.send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
  }

  private void write(HttpRequest.Builder request) throws IOException, InterruptedException {
    var response = send(request);
    if (response.statusCode() != 204) {
      throw error(response);
    }
  }

  private static IOException error(HttpResponse<byte[]> response) {
    String body = new String(response.body(), StandardCharsets.UTF_8);
    return new IOException("the cache answered " + response.statusCode() + ": " + body);
  }

  /** Reads a file through the cache, or invalidates it: GROUP_URL get|remove FILE. */
  public static void main(String[] args) throws Exception {
    var cache = new Cache(args[0]);
    String file = args[2];
    if (args[1].equals("remove")) {
      cache.remove(file);
    } else {
      System.out.println(cache.getOrLoad(file, () -> read(Path.of(file))).orElse("not found"));
    }
  }

  private static Optional<String> read(Path file) throws IOException {
    return Files.exists(file) ? Optional.of(Files.readString(file)) : Optional.empty();
  }
}
