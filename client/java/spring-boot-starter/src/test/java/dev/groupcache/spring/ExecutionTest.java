// The steps of an asynchronous call always continue.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class ExecutionTest {
    @Test
    void aStepGetsItsResultEvenIfNoThreadCanStart() {
        Execution execution = new Execution(task -> {
            throw new OutOfMemoryError("unable to create native thread");
        });
        CompletableFuture<String> lookup = new CompletableFuture<>();
        CompletableFuture<String> resumed = execution.resume(lookup);
        lookup.complete("a load attempt");
        assertThat(resumed).isCompletedWithValue("a load attempt");
    }
}
