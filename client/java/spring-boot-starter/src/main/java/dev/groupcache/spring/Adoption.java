// The properties under "groupcache.adopt".
package dev.groupcache.spring;

import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.core.env.Environment;
import org.springframework.util.PatternMatchUtils;

record Adoption(
        @DefaultValue List<String> caches,
        @DefaultValue List<String> except,
        Stage stage,
        String secret,
        @DefaultValue Map<String, Manager> managers) {
    private static final int MIN_SECRET_LENGTH = 32;

    /** Processes in neighboring stages see each other's evictions. */
    enum Stage {
        PREPARE,
        SERVE,
        DONE
    }

    /** The settings of one manager bean. Its group may be null. */
    record Manager(String group, boolean singleDatabase) {}

    Adoption {
        // An unresolved placeholder would be a secret that everybody knows.
        boolean hasSecret = secret != null && secret.length() >= MIN_SECRET_LENGTH && !secret.startsWith("${");
        if (caches.isEmpty() || stage == null || !hasSecret) {
            throw new IllegalArgumentException("groupcache.adopt needs caches, a stage (prepare, serve or done),"
                    + " and a secret of at least " + MIN_SECRET_LENGTH + " characters");
        }
    }

    static Optional<Adoption> of(Environment environment) {
        return Optional.ofNullable(
                Binder.get(environment).bind("groupcache.adopt", Adoption.class).orElse(null));
    }

    boolean includes(String cache) {
        return matches(caches, cache) && !matches(except, cache);
    }

    Manager manager(String bean) {
        return managers.getOrDefault(bean, new Manager(null, false));
    }

    List<String> groups() {
        return managers.values().stream()
                .map(Manager::group)
                .filter(Objects::nonNull)
                .toList();
    }

    /** Leaves out the secret. */
    @Override
    public String toString() {
        return "the caches " + caches + (except.isEmpty() ? "" : " except " + except) + ", in the stage " + stage;
    }

    private static boolean matches(List<String> patterns, String cache) {
        return patterns.stream().anyMatch(pattern -> PatternMatchUtils.simpleMatch(pattern, cache));
    }
}
