package io.github.seqsvr;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;

/** Finds a key's Set and owner in the reply of GET /v1/routes. See sdks/conformance/routes.json for examples. */
final class RouteTable<R> {
    /**
     * The routes of a space.
     *
     * @param ranges by their first positions, with the route of each section, or one for all, or none without a Set
     * @param uniform the space's only route, or null
     */
    private record SpaceRoutes<R>(Json json, NavigableMap<Long, List<R>> ranges, R uniform) {}

    /** Makes the result of lookups. The owner is "" if any node of the Set will do. */
    interface RouteTo<R> {
        R apply(String set, String owner, boolean exact);
    }

    private final Map<String, SpaceRoutes<R>> spaces = new HashMap<>();

    RouteTable(List<Json> spaceList, List<Json> sets, RouteTo<R> routeTo) {
        Map<String, List<R>> exact = new HashMap<>();
        Map<String, List<R>> ordinary = new HashMap<>();
        for (Json set : sets) {
            String name = set.text("name");
            R anyNode = routeTo.apply(name, "", false);
            List<R> byNode = set.list("nodes", String.class).stream().map(owner -> routeTo.apply(name, owner, false)).toList();
            List<Long> owners = set.list("owners", Long.class);
            List<R> sections = owners.stream().map(i -> i < 0 ? anyNode : byNode.get(i.intValue())).toList();
            R first = sections.isEmpty() ? anyNode : sections.getFirst();
            exact.put(name, List.of(routeTo.apply(name, "", true)));
            ordinary.put(name, owners.stream().distinct().count() > 1 ? sections : List.of(first));
        }
        for (Json space : spaceList) {
            NavigableMap<Long, List<R>> ranges = new TreeMap<>(Long::compareUnsigned);
            for (Json range : space.list("ranges", Json.class)) {
                List<R> routes = (space.flag("exact") ? exact : ordinary).getOrDefault(range.text("set"), List.of());
                ranges.put(Long.parseUnsignedLong(range.text("from")), routes);
            }
            R uniform = ranges.get(0L).size() == 1 && ranges.size() == 1 ? ranges.get(0L).getFirst() : null;
            spaces.put(space.text("name"), new SpaceRoutes<>(space, ranges, uniform));
        }
    }

    /** Returns null if the key has no route. It is hashed only if its space has several. */
    R lookup(String space, String key) {
        SpaceRoutes<R> found = spaces.get(space);
        if (found == null || key == null) {
            return null;
        }
        if (found.uniform != null) {
            return found.uniform;
        }
        Long position = positionOf(found.json, key);
        List<R> routes = position == null ? List.of() : found.ranges.floorEntry(position).getValue();
        return routes.isEmpty() ? null : routes.get((int) ((position >>> 8) % routes.size()));
    }

    /** Returns an unsigned number, or null for a key that is not of the space's kind. */
    static Long positionOf(Json space, String key) {
        if (space.text("kind").equals("name")) {
            return hash(space.text("name") + '\0' + key);
        }
        for (int i = 0; i < key.length(); i++) {
            if (key.charAt(i) < '0' || key.charAt(i) > '9') {
                return null;
            }
        }
        long uid;
        try {
            uid = Long.parseUnsignedLong(key);
        } catch (NumberFormatException _) {
            return null;
        }
        if (uid >>> 32 == 0 || space.flag("unhashed")) {
            return uid;
        }
        long x = (uid ^ (uid >>> 30)) * 0xbf58476d1ce4e5b9L;
        x = (x ^ (x >>> 27)) * 0x94d049bb133111ebL;
        return ((x ^ (x >>> 31)) & ~1L) | (~uid & 1) | (1L << 32);
    }

    private static long hash(String text) {
        try {
            byte[] digest = MessageDigest.getInstance("SHA-256").digest(text.getBytes(StandardCharsets.UTF_8));
            return ByteBuffer.wrap(digest).getLong();
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException("every Java platform has SHA-256", e);
        }
    }
}
