// Computes the owner of a key and its replica in the client's zone, as docs/writing-a-client.md specifies it.
package dev.groupcache.internal;

import groupcache.v1.Cache.Owners;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

final class Placement {
    private final List<Member> members = new ArrayList<>();
    private final List<Member> inZone = new ArrayList<>();
    private final Map<String, String> zoneByName = new HashMap<>();
    private final Set<String> zones = new TreeSet<>();
    private final Set<Long> zoneGroups;

    private record Member(String name, long hash) {
        boolean comesBefore(Member other, long keyHash) {
            int order = Long.compareUnsigned(Xxh64.avalanche(keyHash ^ hash), Xxh64.avalanche(keyHash ^ other.hash));
            return order == 0 ? name.compareTo(other.name) > 0 : order > 0;
        }
    }

    Placement(Owners owners, String clientZone) {
        zoneGroups = Set.copyOf(owners.getZoneGroupsList());
        for (int i = 0; i < owners.getOwnersCount(); i++) {
            Member member = new Member(owners.getOwners(i), Xxh64.hash(owners.getOwners(i)));
            members.add(member);
            String zone = i < owners.getZonesCount() ? owners.getZones(i) : "";
            if (zone.isEmpty()) {
                continue;
            }
            zoneByName.put(member.name, zone);
            zones.add(zone);
            if (zone.equals(clientZone)) {
                inZone.add(member);
            }
        }
    }

    /** Null if there are no members. */
    String owner(long keyHash) {
        return members.isEmpty() ? null : first(members, keyHash).name;
    }

    /** Null if the client's zone has no replica of the key. */
    String zoneReplica(long keyHash) {
        if (inZone.isEmpty()) {
            return null;
        }
        Member replica = first(inZone, keyHash);
        if (!isZoneSmall()) {
            return replica.name;
        }
        long rank = members.stream()
                .filter(member -> member.comesBefore(replica, keyHash))
                .count();
        return rank < 2L * zones.size() ? replica.name : null;
    }

    boolean readsInZone(String group) {
        return !inZone.isEmpty() && !zoneGroups.isEmpty() && zoneGroups.contains(Xxh64.hash(group));
    }

    /** Whether the zone has less than half of its even share of the members. All its reads could overload them. */
    boolean isZoneSmall() {
        return 2 * inZone.size() * zones.size() < members.size();
    }

    /** Empty if it is unknown. */
    String zoneOf(String name) {
        return zoneByName.getOrDefault(name, "");
    }

    Set<String> zones() {
        return zones;
    }

    private static Member first(List<Member> candidates, long keyHash) {
        Member first = candidates.get(0);
        for (int i = 1; i < candidates.size(); i++) {
            if (candidates.get(i).comesBefore(first, keyHash)) {
                first = candidates.get(i);
            }
        }
        return first;
    }
}
