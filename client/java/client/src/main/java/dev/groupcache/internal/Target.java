// Parses the addresses in the configuration.
package dev.groupcache.internal;

import io.netty.util.NetUtil;
import java.net.InetAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A host name or an IP address, with a port. */
public record Target(String host, int port, boolean https) {
    private static final int DEFAULT_PORT = 8080;
    private static final int MAX_PORT = 65535;
    private static final Pattern SYNTAX = Pattern.compile(
            "(?<scheme>dns:///|https?://)?(?:\\[(?<ipv6>[^]]+)]|(?<host>[\\w.-]+))(?::(?<port>\\d{1,5}))?/?");

    /** Parses a list that is separated by commas. */
    public static List<Target> parseAll(String addresses) {
        List<Target> targets = new ArrayList<>();
        for (String address : addresses.split(",")) {
            if (!address.isBlank()) {
                targets.add(parse(address.strip()));
            }
        }
        if (targets.isEmpty()) {
            throw invalid(addresses);
        }
        return targets;
    }

    @Override
    public String toString() {
        return NetUtil.toSocketAddressString(host, port);
    }

    /** Null for a name. */
    InetAddress ip() {
        return NetUtil.createInetAddressFromIpAddressString(host);
    }

    private static Target parse(String address) {
        if (NetUtil.isValidIpV6Address(address) && !address.startsWith("[")) {
            return new Target(address, DEFAULT_PORT, false);
        }
        Matcher parts = SYNTAX.matcher(address);
        if (!parts.matches()) {
            throw invalid(address);
        }
        String host = parts.group("host") == null ? parts.group("ipv6") : parts.group("host");
        int port = parts.group("port") == null ? DEFAULT_PORT : Integer.parseInt(parts.group("port"));
        Target target = new Target(host, port, "https://".equals(parts.group("scheme")));
        // Some resolvers read "8080" as an IP address.
        boolean mustBeIp = parts.group("ipv6") != null || host.matches("[\\d.]+");
        if (port == 0 || port > MAX_PORT || (mustBeIp && target.ip() == null)) {
            throw invalid(address);
        }
        return target;
    }

    private static IllegalArgumentException invalid(String address) {
        // A Redis URL has the token as its password.
        String shown = address.replaceFirst("(?s).*@", "...@");
        return new IllegalArgumentException(
                "invalid address \"" + shown + "\": expected host:port or https://host:port");
    }
}
