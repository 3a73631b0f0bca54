// The few commands that Spring Data Redis's cache writer sends, on a map. Nothing expires.
package dev.groupcache.spring;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.springframework.data.redis.RedisConnectionFailureException;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.util.PatternMatchUtils;

final class FakeRedis implements InvocationHandler {
    final Map<String, byte[]> values = new ConcurrentHashMap<>();
    volatile boolean isDown;

    RedisConnectionFactory connections() {
        return proxy(RedisConnectionFactory.class);
    }

    @Override
    public Object invoke(Object self, Method method, Object[] arguments) throws ReflectiveOperationException {
        if (method.getDeclaringClass() == Object.class) {
            return method.invoke(this, arguments);
        }
        if (isDown) {
            throw new RedisConnectionFailureException("Redis is down");
        }
        return switch (method.getName()) {
            case "getConnection", "commands", "keyCommands", "stringCommands" -> proxy(method.getReturnType());
            case "close" -> null;
            case "get" -> values.get(text(arguments[0]));
            case "set" -> {
                values.put(text(arguments[0]), (byte[]) arguments[1]);
                yield true;
            }
            case "del", "unlink" ->
                Arrays.stream((byte[][]) arguments[0])
                        .filter(key -> values.remove(text(key)) != null)
                        .count();
            case "keys" ->
                values.keySet().stream()
                        .filter(key -> PatternMatchUtils.simpleMatch(text(arguments[0]), key))
                        .map(key -> key.getBytes(ISO_8859_1))
                        .collect(Collectors.toSet());
            default -> throw new UnsupportedOperationException(method.toString());
        };
    }

    private <T> T proxy(Class<T> type) {
        return type.cast(Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type}, this));
    }

    private static String text(Object key) {
        return new String((byte[]) key, ISO_8859_1);
    }
}
