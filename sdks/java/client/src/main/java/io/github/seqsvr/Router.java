package io.github.seqsvr;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Holds the route table, and the state of each Set. Only Discovery changes it, under its own monitor. */
final class Router {
    /**
     * Where keys are sent. Keys can share a request if their routes are equal.
     *
     * @param choice null for keys that go to the seeds
     * @param owner null if any node of the Set will do
     * @param exact whether the route table says that the space is exact
     */
    record Route(String set, SetState state, Choice choice, Cluster.Node owner, boolean exact) {
        /** ID calls pass no window, and get null. */
        Window windowOf(Operation operation) {
            if (!operation.writes()) {
                return operation.hasKeys() ? state.reads : null;
            }
            return exact ? state.exact : state.ordinary;
        }
    }

    /** The route of ID calls, and of keys that are not in the table. */
    final Route seeds = new Route("", new SetState(), null, null, false);
    private volatile int generation;
    private volatile RouteTable<Route> table;
    private Map<String, Route> sets = Map.of();

    /** Returns a number that grows whenever earlier lookups become stale. */
    int generation() {
        return generation;
    }

    Route lookup(String space, String key) {
        RouteTable<Route> current = table;
        return current == null ? seeds : Objects.requireNonNullElse(current.lookup(space, key), seeds);
    }

    SetState stateOf(String set) {
        return sets.getOrDefault(set, seeds).state;
    }

    void install(List<Json> spaces, List<Json> setList, Cluster cluster, Map<String, Cluster.Node> nodes) {
        Map<String, Route> next = new HashMap<>();
        for (Json json : setList) {
            String name = json.text("name");
            // What the client has learned through the seeds holds for a cluster's only Set.
            SetState state = setList.size() == 1 ? seeds.state : new SetState();
            Route set = sets.getOrDefault(name, new Route(name, state, new Choice(cluster), null, false));
            set.choice.setNodes(json.list("nodes", String.class).stream().map(nodes::get).filter(Objects::nonNull).toList());
            next.put(name, set);
        }
        table = new RouteTable<>(spaces, setList,
                (name, owner, exact) -> new Route(name, next.get(name).state, next.get(name).choice, nodes.get(owner), exact));
        sets = next;
        generation++;
    }
}
