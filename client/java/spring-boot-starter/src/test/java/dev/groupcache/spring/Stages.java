// Runs an application on plain Redis and in the stages of adoption, and compares what it observes.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.Codec;
import dev.groupcache.GroupcacheClient;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.MapPropertySource;

final class Stages implements AutoCloseable {
    /** The application without the starter. */
    static final String REDIS = "plain Redis";

    static final List<String> ADOPTED = List.of("prepare", "serve", "done");

    private final GroupcacheClient client;
    private final RedisServer redis;
    private final Map<String, Object> properties = new HashMap<>(Map.of(
            "groupcache.near-cache-size", "0",
            "groupcache.adopt.caches", "*",
            "groupcache.adopt.except", "kept",
            "groupcache.adopt.secret", "s".repeat(32)));
    private final List<AnnotationConfigApplicationContext> contexts = new ArrayList<>();

    @ImportAutoConfiguration(GroupcacheAutoConfiguration.class)
    static class Starter {}

    /** One run of an application, with its results and exceptions. */
    record Run(ApplicationContext context, List<String> observed) {
        <T> T bean(Class<T> type) {
            return context.getBean(type);
        }

        void observe(String step, Callable<?> call) {
            try {
                observed.add(step + ": " + call.call());
            } catch (Exception e) {
                Class<?> cause = NestedExceptionUtils.getMostSpecificCause(e).getClass();
                observed.add(step + " threw " + e.getClass().getSimpleName() + " from " + cause.getSimpleName());
            }
        }
    }

    Stages(Deployment deployment, RedisServer redis) {
        this.client = deployment.second().bean(GroupcacheClient.class);
        this.redis = redis;
        emptyCaches();
    }

    /** Applies to the applications that start later. */
    void set(String property, String value) {
        properties.put(property, value);
    }

    AnnotationConfigApplicationContext start(String stage, Consumer<AnnotationConfigApplicationContext> application) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        contexts.add(context);
        application.accept(context);
        if (!stage.equals(REDIS)) {
            set("groupcache.adopt.stage", stage);
            context.getEnvironment()
                    .getPropertySources()
                    .addFirst(new MapPropertySource("test", Map.copyOf(properties)));
            context.getBeanFactory().registerSingleton("client", client);
            context.register(Starter.class);
        }
        context.refresh();
        return context;
    }

    /** Starts with empty caches. */
    List<String> run(String stage, Consumer<AnnotationConfigApplicationContext> application, Consumer<Run> steps) {
        emptyCaches();
        Run run = new Run(start(stage, application), new ArrayList<>());
        steps.accept(run);
        return run.observed();
    }

    /** Fails unless each stage observes what plain Redis does, and returns that. */
    List<String> compare(Consumer<AnnotationConfigApplicationContext> application, Consumer<Run> steps) {
        return compare(application, steps, UnaryOperator.identity());
    }

    /** The function turns an observation on Redis into the documented one of the stages after prepare. */
    List<String> compare(
            Consumer<AnnotationConfigApplicationContext> application,
            Consumer<Run> steps,
            UnaryOperator<String> inGroup) {
        List<String> onRedis = run(REDIS, application, steps);
        for (String stage : ADOPTED) {
            List<String> expected = stage.equals("prepare")
                    ? onRedis
                    : onRedis.stream().map(inGroup).toList();
            assertThat(run(stage, application, steps)).as(stage).containsExactlyElementsOf(expected);
        }
        return onRedis;
    }

    void emptyCaches() {
        redis.flush();
        for (String group : List.of("spring", "refreshed")) {
            Waiting.result(client.group(group, Codec.bytes()).removePrefixesAsync(List.of("~")));
        }
    }

    @Override
    public void close() {
        contexts.forEach(AnnotationConfigApplicationContext::close);
    }
}
