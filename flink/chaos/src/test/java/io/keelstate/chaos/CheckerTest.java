package io.keelstate.chaos;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.stream.IntStream;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.runtime.asyncprocessing.operators.AsyncKeyedProcessOperator;
import org.apache.flink.streaming.api.TimerService;
import org.apache.flink.streaming.runtime.io.RecordProcessorUtils;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.streaming.util.KeyedOneInputStreamOperatorTestHarness;
import org.apache.flink.util.Collector;
import org.apache.flink.util.ExceptionUtils;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the checker on Flink's heap backend, and damages the state between two records of one key. */
class CheckerTest {
    private static final Visit DAMAGED = new Visit(1, 2);
    private static final Visit NEXT = DAMAGED.next();

    private interface Damage extends BiConsumer<Checker, TimerService> {}

    private static Arguments damage(String name, String reported, Damage damage) {
        return arguments(name, reported, damage);
    }

    static List<Arguments> damages() {
        long oldest = NEXT.oldestEntry();
        return List.of(
                damage("lost value", "the value", (c, t) -> c.value.clear()),
                damage("stale value", "the value", (c, t) -> c.value.update(DAMAGED.value())),
                damage("another key's value", "the value", (c, t) -> c.value.update(new Visit(2, 3).value())),
                damage("wrong lookup", "the oldest entry", (c, t) -> c.map.put(oldest, "")),
                damage("lost removal", "the removed entry", (c, t) -> c.map.put(oldest - 1, "")),
                damage("lost entry", "the map", (c, t) -> c.map.remove(oldest + 1)),
                damage("wrong entry", "the map", (c, t) -> c.map.put(oldest + 1, "")),
                damage("extra entry", "the map", (c, t) -> c.map.put(99L, "")),
                damage("lost append", "the list", (c, t) -> c.list.update(DAMAGED.list())),
                damage("repeated append", "the list", (c, t) -> c.list.add(NEXT.element(2))),
                damage("swapped appends", "the list",
                        (c, t) -> c.list.update(List.of(NEXT.element(0), NEXT.element(2), NEXT.element(1)))),
                damage("repeated reduce", "the reducing state", (c, t) -> c.sum.add(NEXT.number(2))),
                damage("lost accumulator", "the aggregating state", (c, t) -> c.digest.clear()),
                damage("lost timer", "the count of fired timers", (c, t) -> t.deleteEventTimeTimer(DAMAGED.timer())),
                damage("repeated timer", "the count of fired timers",
                        (c, t) -> t.registerEventTimeTimer(new Visit(1, 1).timer())),
                damage("deleted timer", "the time of a timer",
                        (c, t) -> t.registerEventTimeTimer(DAMAGED.deletedTimer())));
    }

    @ParameterizedTest(name = "{0}")
    @MethodSource("damages")
    void reportsDamage(String name, String reported, Damage damage) {
        assertReported(reported, DAMAGED, damage);
    }

    @Test
    void reportsALostClear() {
        Visit clearing = new Visit(1, Visit.ROUNDS_PER_CLEAR - 2);
        assertThat(clearing.next().findsNothing()).isTrue();
        assertReported("the list", clearing, (c, t) -> c.list.update(clearing.list()));
    }

    @Test
    void acceptsTheHeapBackend() throws Exception {
        List<Integer> keys = List.of(0, 1, 2, 47, 48, 100, Visit.COLD_KEYS - 1, Visit.KEYS - 1);
        long before = Progress.SHARED.records();
        int cycles = Visit.ROUNDS_PER_CLEAR + 2;
        run(new Checker(), keys, cycles);
        assertThat(Progress.SHARED.records() - before).isEqualTo(cycles * (7 + Visit.CYCLE / 4 / Visit.HOT_KEYS));
    }

    @Test
    void readsBackOnlyWrittenKeysAfterTheLastRestore() {
        Progress progress = new Progress();
        progress.beginReadBack();
        assertThatThrownBy(progress::failIfDue).isInstanceOf(Progress.PlannedFailure.class);
        progress.checked(new Visit(0, 1));
        progress.restored();
        List.of(new Visit(1, 0), new Visit(2, 1), new Visit(2, 2)).forEach(progress::checked);
        assertThat(progress.counts()).containsEntry("readBack", 1);
    }

    @ParameterizedTest
    @MethodSource("rounds")
    void keepsAFewMegabytes(int round) {
        assertThat(IntStream.range(0, Visit.KEYS).mapToObj(key -> new Visit(key, round))
                .mapToInt(visit -> (visit.value() + visit.map().values() + visit.list()).length()).sum())
                .isBetween(2_200_000, 3_000_000);
    }

    static List<Integer> rounds() {
        return List.of(12, 17, 100_000);
    }

    private static void assertReported(String what, Visit after, Damage damage) {
        Checker checker = new Checker() {
            private static final long serialVersionUID = 1L;

            @Override
            public void processElement(Long position, Context context, Collector<Long> out) {
                super.processElement(position, context, out);
                if (Visit.at(position).equals(after)) {
                    damage.accept(this, context.timerService());
                }
            }
        };
        PrintStream original = System.err;
        ByteArrayOutputStream log = new ByteArrayOutputStream();
        System.setErr(new PrintStream(log));
        try {
            assertThatThrownBy(() -> run(checker, List.of(after.key()), after.round() + 2))
                    .hasStackTraceContaining(what + " reads ");
        } finally {
            System.setErr(original);
        }
        assertThat(log.toString()).containsPattern("key 1, round \\d+: " + what + " reads .*\"kind\":\"wrong\"");
    }

    private static void run(Checker checker, List<Integer> keys, long cycles) throws Exception {
        var operator = new AsyncKeyedProcessOperator<>(checker);
        var task = new KeyedOneInputStreamOperatorTestHarness<Integer, Long, Long>(
                operator, position -> Visit.at(position).key(), Types.INT);
        task.getEnvironment().setExternalFailureCauseConsumer(ExceptionUtils::rethrow); // timers fail this way
        task.open();
        try {
            for (long position = 0; position < cycles * Visit.CYCLE; position++) {
                if (keys.contains(Visit.at(position).key())) {
                    RecordProcessorUtils.getRecordProcessor(operator).accept(new StreamRecord<>(position, position));
                }
                if ((position + 1) % Visit.TICK == 0) {
                    task.processWatermark(position);
                }
            }
        } finally {
            task.getEnvironment().close(); // closing the operator would wait for the record that has failed
        }
    }
}
