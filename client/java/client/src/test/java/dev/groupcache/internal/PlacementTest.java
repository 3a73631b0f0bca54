// Placement agrees with the nodes.
package dev.groupcache.internal;

import static org.assertj.core.api.Assertions.assertThat;

import groupcache.v1.Cache.Owners;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class PlacementTest {
    @Test
    void theHashIsXxh64() {
        assertThat(Xxh64.hash("")).isEqualTo(0xEF46DB3751D8E999L);
        assertThat(Xxh64.hash("asdf")).isEqualTo(0x415872F599CEA71EL);
        assertThat(Xxh64.hash("Call me Ishmael. Some years ago--never mind how long precisely-"))
                .isEqualTo(0x02A2E85470D6FD96L);
    }

    /** The vectors of docs/writing-a-client.md. */
    @ParameterizedTest
    @CsvSource({"'',2", "a,0", "foo,1", "user:1,1", "user:2,2", "user:3,1", "a b,0", "a/b,1", "U+1F980,1"})
    void keysHaveTheirDocumentedOwners(String key, int owner) {
        Owners owners = Owners.newBuilder()
                .addAllOwners(List.of("cache-2", "cache-0", "cache-1"))
                .build();
        assertThat(new Placement(owners, "").owner(Xxh64.hash(key))).isEqualTo("cache-" + owner);
    }

    @Test
    void aSmallZoneHasReplicasOnlyOfTheKeysThatItRanksHighFor() {
        Owners.Builder owners = Owners.newBuilder();
        for (int i = 0; i < 10; i++) {
            owners.addOwners("cache-" + i).addZones(i == 0 ? "small" : "large");
        }
        // It is among the first four of ten.
        assertThat(replicas(new Placement(owners.build(), "small"))).isBetween(3800L, 4200L);
        assertThat(replicas(new Placement(owners.build(), "large"))).isEqualTo(10_000);
        assertThat(replicas(new Placement(owners.build(), "absent"))).isZero();
    }

    private static long replicas(Placement placement) {
        return IntStream.range(0, 10_000)
                .filter(key -> placement.zoneReplica(Xxh64.hash("key" + key)) != null)
                .count();
    }
}
