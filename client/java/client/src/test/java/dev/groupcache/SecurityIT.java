// TLS and tokens.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.patient;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.nodes.TestCluster;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.time.Duration;
import java.util.Base64;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class SecurityIT {
    private static final String NAME = "cache.test";
    private static final String PASSWORD = "password";
    private static final String READER = "reader-0123456789abcdef";
    private static final String WRITER = "writer-0123456789abcdef";
    private static final String CONFIGURATION = """
            - {name: rows, loader: Caller}
            access:
              secretName: tokens
              tokens: [{name: reader, verbs: [Get]}, {name: writer, verbs: [Get, Set, Remove]}]
            """;

    @TempDir
    private static Path directory;

    private static KeyStore keys;
    private static TestCluster cluster;

    @BeforeAll
    static void start() throws IOException, InterruptedException, GeneralSecurityException {
        Path tokens = Files.createDirectory(directory.resolve("tokens"));
        Files.writeString(tokens.resolve("reader"), READER);
        Files.writeString(tokens.resolve("writer"), WRITER);
        createCertificate();
        cluster = TestCluster.start(1, CONFIGURATION, "--data-tls-dir=" + directory, "--token-dir=" + tokens);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    @Test
    void aRefusedClientIsToldWhy() {
        checkRefusal(trusting(), Kind.UNAUTHENTICATED, "token");
        checkRefusal(trusting().token("wrong"), Kind.UNAUTHENTICATED, "token");
        checkRefusal(trusting().token(READER).serverName("other.test"), Kind.UNAVAILABLE, "other.test");
        checkRefusal(patient("https://" + cluster.address(0)).serverName(NAME), Kind.UNAVAILABLE, "certification path");
        checkRefusal(patient(cluster.address(0)), Kind.UNAVAILABLE, "TLS");
    }

    @Test
    void theFallbackDoesNotHideARefusal() {
        try (GroupcacheClient client = trusting().token("wrong").build()) {
            Group<String> rows = client.group("rows", Codec.string()).withFallback();
            eventually()
                    .untilAsserted(() -> assertThat(failsWith(
                                    Kind.UNAUTHENTICATED, () -> rows.getOrLoad("key", key -> Loaded.of("direct"))))
                            .hasMessageContaining("token"));
        }
    }

    @Test
    void aChangedTokenFileTakesEffect() throws IOException, GeneralSecurityException {
        Path file = Files.writeString(directory.resolve("token"), READER + "\r\n");
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(keys);
        try (GroupcacheClient client = patient(cluster.address(0))
                .trustManagers(trust.getTrustManagers())
                .serverName(NAME)
                .tokenFile(file)
                .build()) {
            client.awaitReady(Calls.LIMIT);
            Group<String> rows = client.group("rows", Codec.string());
            assertThat(rows.get("key")).isEmpty();
            failsWith(Kind.PERMISSION_DENIED, () -> rows.remove("key"));
            Files.writeString(file, WRITER);
            eventually().ignoreException(GroupcacheException.class).untilAsserted(() -> rows.remove("key"));
        }
    }

    private static GroupcacheClient.Builder trusting() {
        return patient(cluster.address(0))
                .caCertificate(directory.resolve("tls.crt"))
                .serverName(NAME);
    }

    private static void checkRefusal(GroupcacheClient.Builder builder, Kind kind, String cause) {
        try (GroupcacheClient client = builder.build()) {
            eventually()
                    .untilAsserted(() -> assertThat(failsWith(kind, () -> client.awaitReady(Duration.ofMillis(50))))
                            .hasMessageContaining(cause));
        }
    }

    private static void createCertificate() throws IOException, InterruptedException, GeneralSecurityException {
        Path store = directory.resolve("keys.p12");
        Process keytool = new ProcessBuilder(
                        Path.of(System.getProperty("java.home"), "bin", "keytool")
                                .toString(),
                        "-J-XX:TieredStopAtLevel=1",
                        "-genkeypair",
                        "-alias",
                        NAME,
                        "-keyalg",
                        "EC",
                        "-dname",
                        "CN=" + NAME,
                        "-ext",
                        "SAN=dns:" + NAME,
                        "-startdate",
                        "-1d",
                        "-keystore",
                        store.toString(),
                        "-storepass",
                        PASSWORD)
                .redirectErrorStream(true)
                .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                .start();
        assertThat(keytool.waitFor()).isZero();
        keys = KeyStore.getInstance(store.toFile(), PASSWORD.toCharArray());
        writePem("tls.crt", "CERTIFICATE", keys.getCertificate(NAME).getEncoded());
        writePem(
                "tls.key",
                "PRIVATE KEY",
                keys.getKey(NAME, PASSWORD.toCharArray()).getEncoded());
    }

    private static void writePem(String name, String label, byte[] content) throws IOException {
        String text = Base64.getMimeEncoder().encodeToString(content);
        Files.writeString(
                directory.resolve(name), "-----BEGIN %s-----\n%s\n-----END %s-----\n".formatted(label, text, label));
    }
}
