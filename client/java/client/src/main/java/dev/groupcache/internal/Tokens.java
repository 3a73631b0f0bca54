// The bearer token, which is fixed, reloaded from a file, or taken from the environment.
package dev.groupcache.internal;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;

/** The source of the token. */
public final class Tokens {
    private static final String VARIABLE = "GROUPCACHE_TOKEN";
    private static final long RELOAD_INTERVAL = Loop.millis(1000);
    private static final String BYTE_ORDER_MARK = Character.toString(0xFEFF);

    private final Path file;
    private String token;
    private long readAt = System.nanoTime();

    private Tokens(Path file, String token) {
        this.file = file;
        this.token = token;
    }

    /** An empty variable means no token. */
    public static Tokens fromEnvironment(Map<String, String> environment) {
        String text = environment.getOrDefault(VARIABLE, "");
        try {
            return text.isBlank() ? new Tokens(null, "") : fixed(text);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("the environment variable " + VARIABLE + " has an " + e.getMessage());
        }
    }

    public static Tokens fixed(String token) {
        return new Tokens(null, parse(token));
    }

    public static Tokens from(Path file) {
        try {
            return new Tokens(file, parse(Files.readString(file)));
        } catch (IOException e) {
            throw new IllegalArgumentException("cannot read the token: " + e, e);
        }
    }

    /** Returns the last valid token, or "" if there is none. */
    String current() {
        if (file != null && Loop.since(readAt) >= RELOAD_INTERVAL) {
            readAt = System.nanoTime();
            try {
                token = parse(Files.readString(file));
            } catch (IOException | IllegalArgumentException e) {
                Loop.LOG.log(System.Logger.Level.DEBUG, "keeping the last token", e);
            }
        }
        return token;
    }

    private static String parse(String text) {
        String token = text.replace(BYTE_ORDER_MARK, "").strip();
        if (!token.matches("[!-~]+")) {
            throw new IllegalArgumentException("invalid token: must be non-empty printable ASCII without spaces");
        }
        return token;
    }
}
