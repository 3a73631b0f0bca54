// The client's TLS settings.
package dev.groupcache.internal;

import io.grpc.ChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.nio.file.Path;
import javax.net.ssl.KeyManager;
import javax.net.ssl.TrustManager;

/** Each part may be null. The file is read for each connection, so that it can be renewed. */
public record Tls(Path caCertificate, TrustManager[] trustManagers, KeyManager[] keyManagers, String serverName) {
    ChannelCredentials credentials() throws IOException {
        TlsChannelCredentials.Builder builder = TlsChannelCredentials.newBuilder();
        if (caCertificate != null) {
            builder.trustManager(caCertificate.toFile());
        }
        if (trustManagers != null) {
            builder.trustManager(trustManagers);
        }
        if (keyManagers != null) {
            builder.keyManager(keyManagers);
        }
        return builder.build();
    }
}
