// Tells the property groupcache.token from the environment variable that Boot binds to the same name.
package dev.groupcache.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.PropertySourcesPlaceholdersResolver;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/** The variable is left to the client, which reads it only if it has neither a token nor a token file. */
final class TokenProperty {
    private static final String NAME = "groupcache.token";
    private static final String VARIABLE = "GROUPCACHE_TOKEN";

    private TokenProperty() {}

    static Optional<String> of(ConfigurableEnvironment environment) {
        String token = Binder.get(environment).bind(NAME, String.class).orElse("");
        if (token.equals(environment.getSystemEnvironment().get(VARIABLE))) {
            token = withoutVariables(environment).bind(NAME, String.class).orElse("");
        }
        return token.isBlank() ? Optional.empty() : Optional.of(token);
    }

    private static Binder withoutVariables(ConfigurableEnvironment environment) {
        List<ConfigurationPropertySource> sources = new ArrayList<>();
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            if (!(source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource)) {
                sources.add(source);
            }
        }
        return new Binder(sources, new PropertySourcesPlaceholdersResolver(environment));
    }
}
