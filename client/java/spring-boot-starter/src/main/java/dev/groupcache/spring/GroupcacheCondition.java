// Decides whether the starter is active.
package dev.groupcache.spring;

import dev.groupcache.GroupcacheClient;
import java.util.List;
import org.springframework.boot.autoconfigure.condition.ConditionOutcome;
import org.springframework.boot.autoconfigure.condition.SpringBootCondition;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.ConfigurationCondition;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

final class GroupcacheCondition extends SpringBootCondition implements ConfigurationCondition {
    @Override
    public ConfigurationPhase getConfigurationPhase() {
        return ConfigurationPhase.REGISTER_BEAN;
    }

    @Override
    public ConditionOutcome getMatchOutcome(ConditionContext context, AnnotatedTypeMetadata metadata) {
        if (isCachingOff(context.getEnvironment())) {
            return ConditionOutcome.noMatch("spring.cache.type is none");
        }
        if (hasAddress(context.getEnvironment())) {
            return ConditionOutcome.match("groupcache.address is set");
        }
        if (context.getBeanFactory().getBeanNamesForType(GroupcacheClient.class, true, false).length > 0) {
            return ConditionOutcome.match("there is a GroupcacheClient bean");
        }
        return ConditionOutcome.noMatch("groupcache.address is not set, and there is no GroupcacheClient bean");
    }

    static boolean isCachingOff(Environment environment) {
        return Binder.get(environment)
                .bind("spring.cache.type", String.class)
                .orElse("")
                .equalsIgnoreCase("none");
    }

    static boolean hasAddress(Environment environment) {
        return !Binder.get(environment)
                .bind("groupcache.address", Bindable.listOf(String.class))
                .orElse(List.of())
                .isEmpty();
    }
}
