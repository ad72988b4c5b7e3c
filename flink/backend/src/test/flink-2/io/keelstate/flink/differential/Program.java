package io.keelstate.flink.differential;

import java.util.ArrayList;
import java.util.List;
import java.util.Random;

/**
 * A random call, and what its callback does: it sets or deletes a timer, and then makes further calls. A program is
 * drawn in full before it runs, so the order of the backend's answers cannot change it.
 *
 * @param sync whether it uses the method that returns the result, and so has no callback
 */
record Program(Call call, boolean sync, int set, int argument, int timer, List<Program> then) {
    enum Call {
        VALUE, UPDATE, CLEAR_VALUE,
        LIST, APPEND, APPEND_ALL, APPEND_NULL, REPLACE, CLEAR_LIST, MERGE_LISTS,
        GET, CONTAINS, PUT, PUT_NULL, PUT_ALL, REMOVE, IS_EMPTY, KEYS, VALUES, CLEAR_MAP,
        SET_WHILE_ITERATING, REMOVE_WHILE_ITERATING, PUT_WHILE_ITERATING, READ_FOR_EACH_KEY,
        REDUCED, REDUCE, MERGE_REDUCED, AGGREGATED, AGGREGATE, MERGE_AGGREGATED,
        COMBINE, COMBINE_ALL, NAMESPACE
    }

    static List<Program> draw(long seed) {
        return draw(new Random(seed), 2);
    }

    private static List<Program> draw(Random random, int depth) {
        List<Program> calls = new ArrayList<>();
        for (int count = random.nextInt(depth + 1) + depth / 2; count > 0; count--) {
            calls.add(new Program(Call.values()[random.nextInt(Call.values().length)], random.nextInt(8) == 0,
                    random.nextInt(States.SETS), random.nextInt(1 << 20), random.nextInt(1 << 20),
                    draw(random, depth - 1)));
        }
        return calls;
    }
}
