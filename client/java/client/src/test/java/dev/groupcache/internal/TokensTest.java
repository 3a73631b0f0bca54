// The values of the variable GROUPCACHE_TOKEN.
package dev.groupcache.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import java.util.Map;
import org.junit.jupiter.api.Test;

class TokensTest {
    @Test
    void whitespaceIsIgnoredAndAnEmptyVariableMeansNoToken() {
        assertThat(tokenOf(" secret\n")).isEqualTo("secret");
        assertThat(tokenOf("")).isEmpty();
        assertThat(tokenOf(" \n")).isEmpty();
        assertThat(Tokens.fromEnvironment(Map.of()).current()).isEmpty();
    }

    @Test
    void anErrorNamesTheVariableButNotItsValue() {
        assertThatIllegalArgumentException()
                .isThrownBy(() -> tokenOf("secret with spaces"))
                .withMessageContaining("GROUPCACHE_TOKEN")
                .withMessageNotContaining("secret");
    }

    private static String tokenOf(String variable) {
        return Tokens.fromEnvironment(Map.of("GROUPCACHE_TOKEN", variable)).current();
    }
}
