package io.keelstate.flink.differential;

import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.StreamSupport;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.core.state.StateFutureUtils;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.apache.flink.streaming.api.operators.InternalTimer;
import org.apache.flink.streaming.api.operators.InternalTimerService;
import org.apache.flink.streaming.api.operators.Triggerable;

/** Runs programs for records and timers, and writes all that it sees into the log of the current key. */
final class Interpreter implements Triggerable<String, VoidNamespace> {
    /** What one side of the comparison has seen, and the times that its script has reached. */
    static final class World {
        final Map<String, List<String>> logs = new TreeMap<>();
        long watermark;
        long processingTime;
        int lateAnswers;
    }

    /** The script moves processing time by so much at once. */
    static final int TICK = 4;

    private static final List<String> LONG_MAP_KEYS = List.of("m".repeat(33_000) + "a", "m".repeat(33_000) + "b",
            "m".repeat(33_000) + "c", "m".repeat(70_000));

    private final World world;
    private final boolean stateV2;
    private final Supplier<Object> key;
    private final List<States> sets = new ArrayList<>();
    private InternalTimerService<VoidNamespace> timers;

    Interpreter(World world, boolean stateV2, Supplier<Object> key, States.Factory factory) throws Exception {
        this.world = world;
        this.stateV2 = stateV2;
        this.key = key;
        for (int set = 0; set < States.SETS; set++) {
            sets.add(States.create(set, factory));
        }
    }

    void useTimers(InternalTimerService<VoidNamespace> service) {
        timers = service;
    }

    @Override
    public void onEventTime(InternalTimer<String, VoidNamespace> timer) {
        log("event timer " + timer.getTimestamp());
        start(31 * timer.getTimestamp() + timer.getKey().hashCode(), timer.getTimestamp(), world.processingTime);
    }

    @Override
    public void onProcessingTime(InternalTimer<String, VoidNamespace> timer) {
        log("processing timer " + timer.getTimestamp());
        start(37 * timer.getTimestamp() + timer.getKey().hashCode(), world.watermark, world.processingTime);
    }

    void start(long seed, long eventTime, long processingTime) {
        sets.get(States.WITH_NAMESPACES).setNamespace(seed & 1);
        Run run = new Run(eventTime, processingTime);
        run.all(Program.draw(seed));
        run.returned = true;
    }

    private void log(String line) {
        world.logs.computeIfAbsent((String) key.get(), k -> new ArrayList<>()).add(line);
    }

    private static String show(Object result) {
        if (result instanceof long[] numbers) {
            return numbers.length + " of " + numbers[0];
        } else if (result instanceof Iterable<?> items) {
            return StreamSupport.stream(items.spliterator(), false).map(Interpreter::show).toList().toString();
        }
        return result instanceof String text && text.length() > 100 ? "long key " + text.hashCode() : "" + result;
    }

    private static String mapKey(int argument) {
        return argument % 16 == 0 ? LONG_MAP_KEYS.get(argument / 16 % 4) : "k" + argument % 5;
    }

    /** The calls of one record or timer. */
    private final class Run {
        private final long eventTime;
        private final long processingTime;
        private boolean returned;

        Run(long eventTime, long processingTime) {
            this.eventTime = eventTime;
            this.processingTime = processingTime;
        }

        void all(List<Program> programs) {
            for (Program program : programs) {
                long[] argument = new long[program.argument() % 50 == 0 ? 200 : 1];
                argument[0] = program.argument();
                StateFuture<?> answer = program.sync() ? null : async(program, argument);
                if (answer == null) {
                    log(program.call() + " " + show(sync(program, argument)));
                } else {
                    answer.thenAccept(result -> {
                        world.lateAnswers += returned ? 1 : 0;
                        log(program.call() + " " + show(result));
                        setOrDeleteTimer(program.timer());
                        all(program.then());
                    });
                }
                setOrDeleteTimer(program.timer() / 128);
                argument[0] = -1; // the backend must not keep the job's objects
            }
        }

        /** Whether a new processing timer would make the next tick is a race, so they are set behind it. */
        private void setOrDeleteTimer(int choice) {
            int offset = choice / 16 % (2 * TICK);
            long nextTick = processingTime + TICK;
            switch (choice % 16) {
                case 0, 1 -> timers.registerEventTimeTimer(VoidNamespace.INSTANCE, eventTime + 1 + offset);
                case 2, 3, 4 -> timers.deleteEventTimeTimer(VoidNamespace.INSTANCE, eventTime + 1 + offset);
                case 5 -> timers.registerProcessingTimeTimer(VoidNamespace.INSTANCE, nextTick + 1 + offset);
                case 6, 7, 8, 9 -> timers.deleteProcessingTimeTimer(VoidNamespace.INSTANCE, nextTick + offset - 6);
                default -> { }
            }
        }

        /** Returns null for a call that has only a synchronous form. */
        private StateFuture<?> async(Program program, long[] argument) {
            States states = sets.get(program.set());
            String mapKey = mapKey(program.argument());
            return switch (program.call()) {
                case VALUE -> states.value().asyncValue();
                case UPDATE -> states.value().asyncUpdate(argument);
                case CLEAR_VALUE -> states.value().asyncClear();
                case LIST -> StateFutureUtils.toIterable(states.list().asyncGet());
                case APPEND -> states.list().asyncAdd(argument);
                case APPEND_ALL -> states.list().asyncAddAll(Collections.nCopies(program.argument() % 3, argument));
                case REPLACE -> states.list().asyncUpdate(Collections.nCopies(program.argument() % 3, argument));
                case CLEAR_LIST -> states.list().asyncClear();
                case APPEND_NULL -> appendNull(states);
                case GET -> states.map().asyncGet(mapKey);
                case CONTAINS -> states.map().asyncContains(mapKey);
                case PUT -> states.map().asyncPut(mapKey, argument);
                case PUT_NULL -> states.map().asyncPut(mapKey, nullIfAllowed(program, argument));
                case PUT_ALL -> states.map().asyncPutAll(entries(program, argument));
                case REMOVE -> states.map().asyncRemove(mapKey);
                case IS_EMPTY -> states.map().asyncIsEmpty();
                case KEYS -> StateFutureUtils.toIterable(states.map().asyncKeys());
                case VALUES -> StateFutureUtils.toIterable(states.map().asyncValues());
                case CLEAR_MAP -> states.map().asyncClear();
                case SET_WHILE_ITERATING -> states.map().asyncEntries().thenCompose(entries -> entries.onNext(entry -> {
                    entry.setValue(new long[] {program.argument()});
                }));
                case READ_FOR_EACH_KEY -> states.map().asyncKeys().thenCompose(keys -> keys.onNext(each -> {
                    log("item " + show(each));
                    sets.get(0).map().asyncGet(each).thenAccept(found -> log(show(found)));
                }));
                case REDUCED -> states.reducing().asyncGet();
                case REDUCE -> states.reducing().asyncAdd(argument);
                case AGGREGATED -> states.aggregating().asyncGet();
                case AGGREGATE -> states.aggregating().asyncAdd(argument);
                case COMBINE -> states.value().asyncValue().thenCombine(states.map().asyncGet(mapKey), Arrays::asList);
                case COMBINE_ALL -> StateFutureUtils.combineAll(List.of(states.reducing().asyncGet(),
                        states.value().asyncValue(), states.aggregating().asyncGet()));
                default -> null;
            };
        }

        /** The call itself throws, also behind calls that wait. */
        private StateFuture<?> appendNull(States states) {
            assertThatThrownBy(() -> states.list().asyncAdd(null)).hasRootCauseInstanceOf(NullPointerException.class);
            return states.value().asyncValue();
        }

        private Object sync(Program program, long[] argument) {
            States states = sets.get(program.set());
            States windows = sets.get(States.WITH_NAMESPACES);
            String mapKey = mapKey(program.argument());
            switch (program.call()) {
                case UPDATE -> states.value().update(argument);
                case APPEND -> states.list().add(argument);
                case PUT -> states.map().put(mapKey, argument);
                case REDUCE -> states.reducing().add(argument);
                case AGGREGATE -> states.aggregating().add(argument);
                case MERGE_LISTS -> windows.list().mergeNamespaces(0L, List.of(1L, 2L));
                case MERGE_REDUCED -> windows.reducing().mergeNamespaces(1L, List.of(2L, 0L));
                case MERGE_AGGREGATED -> windows.aggregating().mergeNamespaces(2L, List.of(0L, 1L));
                case NAMESPACE -> windows.setNamespace(program.argument() % 3);
                case REMOVE_WHILE_ITERATING, PUT_WHILE_ITERATING -> {
                    return changeWhileIterating(states, program);
                }
                case LIST, REPLACE, CLEAR_LIST -> {
                    return states.list().get();
                }
                case GET, CONTAINS, REMOVE, KEYS -> {
                    return Arrays.asList(states.map().get(mapKey), states.map().contains(mapKey), states.map().keys());
                }
                default -> {
                    return Arrays.asList(states.value().value(), states.reducing().get(), states.aggregating().get());
                }
            }
            return null;
        }

        private List<Object> changeWhileIterating(States states, Program program) {
            List<Object> seen = new ArrayList<>();
            for (Iterator<Map.Entry<String, long[]>> entries = states.map().iterator(); entries.hasNext(); ) {
                Map.Entry<String, long[]> entry = entries.next();
                seen.add(Arrays.asList(entry.getKey(), entry.getValue()));
                if (program.call() == Program.Call.REMOVE_WHILE_ITERATING && seen.size() % 2 == 0) {
                    entries.remove();
                } else if (program.call() == Program.Call.PUT_WHILE_ITERATING && seen.size() % 64 == 1) {
                    states.map().put("p" + (program.argument() + seen.size()) % 300, new long[] {seen.size()});
                }
            }
            return seen;
        }

        /** Flink's synchronous API refuses null with a TTL. RocksDB of 2.1.0 passes it to a serializer that does. */
        private long[] nullIfAllowed(Program program, long[] argument) {
            boolean refused = !stateV2 && program.set() == States.WITH_TTL;
            return refused || EnvironmentInformation.getVersion().equals("2.1.0") ? argument : null;
        }

        /** Now and then they fill more than one page of an iterator. */
        private Map<String, long[]> entries(Program program, long[] argument) {
            return IntStream.range(0, program.argument() % 8 == 0 ? 200 : 3).boxed()
                    .collect(Collectors.toMap(i -> "p" + (program.argument() + i) % 300, i -> argument));
        }
    }
}
