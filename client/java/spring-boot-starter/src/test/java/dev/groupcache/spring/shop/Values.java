// Values of the test application.
package dev.groupcache.spring.shop;

import java.io.Serializable;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;

public final class Values {
    private Values() {}

    public enum Size {
        SMALL
    }

    public record Line(Size size, BigDecimal price) implements Serializable {}

    public record Order(long id, ZonedDateTime at, List<Line> lines, Set<String> tags, Map<String, Long> counts)
            implements Serializable {}

    public record Box<T>(T content) implements Serializable {}

    public record Plain(String name) {}

    public record UserV1(String name) implements Serializable {}

    /** Serialization alone would read a {@link UserV1} as this, with a null. */
    public record UserV2(String name, String email) implements Serializable {}

    public static final class Session implements Serializable {
        private static final long serialVersionUID = 1;

        public transient String secret;
    }

    @SuppressWarnings("serial")
    public static final class Page extends ArrayList<String> {
        public long total;
    }

    public static class Base {
        private String hidden;

        public void hide(String value) {
            hidden = value;
        }
    }

    public static final class Derived extends Base implements Serializable {
        private static final long serialVersionUID = 1;
    }

    /** Turns the entry of a {@link UserV1} into what a build whose {@link UserV2} had those fields would write. */
    public static byte[] renameToV2(byte[] entry) {
        String text = new String(entry, StandardCharsets.ISO_8859_1);
        return text.replace("UserV1", "UserV2").getBytes(StandardCharsets.ISO_8859_1);
    }
}
