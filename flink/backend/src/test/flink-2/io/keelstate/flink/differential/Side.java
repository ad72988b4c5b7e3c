package io.keelstate.flink.differential;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.VoidSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.asyncprocessing.operators.AbstractAsyncStateStreamOperator;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.SnapshotType;
import org.apache.flink.runtime.state.KeyGroupRangeAssignment;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.runtime.state.v2.adaptor.AsyncKeyedStateBackendAdaptor;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.api.watermark.Watermark;
import org.apache.flink.streaming.runtime.io.RecordProcessorUtils;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.streaming.runtime.tasks.mailbox.Mail;
import org.apache.flink.streaming.runtime.tasks.mailbox.TaskMailbox;
import org.apache.flink.streaming.util.AbstractStreamOperatorTestHarness;
import org.apache.flink.streaming.util.KeyedOneInputStreamOperatorTestHarness;
import org.apache.flink.util.function.ThrowingConsumer;

/** The subtasks of one operator on one backend, in Flink's test harness. The test's thread is their task thread. */
final class Side implements AutoCloseable {
    static final int MAX_PARALLELISM = 6;

    /** @param seed that of its program */
    record Event(String key, long seed, long eventTime, long processingTime) {}

    private record Subtask(KeyedOneInputStreamOperatorTestHarness<String, Event, Void> harness,
            ThrowingConsumer<StreamRecord<Event>, Exception> input) {}

    final Interpreter.World world = new Interpreter.World();
    private final boolean stateV2;
    private final List<Subtask> subtasks = new ArrayList<>();
    private long ttlTime;
    private long checkpoints;

    Side(boolean stateV2) {
        this.stateV2 = stateV2;
    }

    @SuppressWarnings("serial")
    private final class Synchronous extends AbstractStreamOperator<Void>
            implements OneInputStreamOperator<Event, Void> {
        private Interpreter interpreter;

        @Override
        public void open() throws Exception {
            interpreter =
                    new Interpreter(world, false, this::getCurrentKey, States.synchronous(getKeyedStateBackend()));
            interpreter.useTimers(getInternalTimerService("timers", VoidNamespaceSerializer.INSTANCE, interpreter));
        }

        @Override
        public void processElement(StreamRecord<Event> record) {
            interpreter.start(record.getValue().seed, record.getValue().eventTime, record.getValue().processingTime);
        }
    }

    @SuppressWarnings("serial")
    private final class Asynchronous extends AbstractAsyncStateStreamOperator<Void>
            implements OneInputStreamOperator<Event, Void> {
        private Interpreter interpreter;

        @Override
        public void open() throws Exception {
            interpreter = new Interpreter(world, true, this::getCurrentKey, States.asynchronous(this));
            interpreter.useTimers(getInternalTimerService("timers", VoidNamespaceSerializer.INSTANCE, interpreter));
        }

        @Override
        public void processElement(StreamRecord<Event> record) {
            interpreter.start(record.getValue().seed, record.getValue().eventTime, record.getValue().processingTime);
        }
    }

    /** Takes a snapshot if it runs, and starts anew from that. */
    void restart(Configuration config, int parallelism, SnapshotType type) throws Exception {
        List<OperatorSubtaskState> parts = new ArrayList<>();
        for (Subtask subtask : subtasks) {
            subtask.harness.prepareSnapshotPreBarrier(++checkpoints);
            parts.add(subtask.harness.snapshotWithLocalState(checkpoints, 0, type).getJobManagerOwnedState());
        }
        close();
        for (int i = 0; i < parallelism; i++) {
            OneInputStreamOperator<Event, Void> operator = stateV2 ? new Asynchronous() : new Synchronous();
            var harness = new KeyedOneInputStreamOperatorTestHarness<>(operator, Event::key, Types.STRING,
                    MAX_PARALLELISM, parallelism, i);
            harness.getExecutionConfig().configure(config, getClass().getClassLoader());
            harness.setStateBackend(
                    StateBackendLoader.loadStateBackendFromConfig(config, getClass().getClassLoader(), null));
            harness.setCheckpointStorage(new JobManagerCheckpointStorage(Integer.MAX_VALUE));
            harness.setProcessingTime(world.processingTime);
            harness.setStateTtlProcessingTime(ttlTime);
            harness.setup(VoidSerializer.INSTANCE);
            if (!parts.isEmpty()) {
                harness.initializeState(AbstractStreamOperatorTestHarness.repartitionOperatorState(
                        AbstractStreamOperatorTestHarness.repackageState(parts.toArray(OperatorSubtaskState[]::new)),
                        MAX_PARALLELISM, parts.size(), parallelism, i));
            }
            harness.open();
            subtasks.add(new Subtask(harness, RecordProcessorUtils.getRecordProcessor(operator)));
        }
    }

    void process(String key, long seed) throws Exception {
        subtasks.get(KeyGroupRangeAssignment.assignKeyToParallelOperator(key, MAX_PARALLELISM, subtasks.size())).input
                .accept(new StreamRecord<>(new Event(key, seed, world.watermark, world.processingTime)));
    }

    /** What a task does between two records. */
    void runMail() throws Exception {
        for (Subtask subtask : subtasks) {
            Optional<Mail> mail;
            while ((mail = subtask.harness.getTaskMailbox().tryTake(TaskMailbox.MIN_PRIORITY)).isPresent()) {
                mail.get().run();
            }
        }
    }

    void advanceWatermark(long by) throws Exception {
        world.watermark += by;
        for (Subtask subtask : subtasks) {
            subtask.harness.getOperator().processWatermark(new Watermark(world.watermark));
        }
    }

    /** The timers fire while records still wait. */
    void advanceProcessingTime() throws Exception {
        world.processingTime += Interpreter.TICK;
        for (Subtask subtask : subtasks) {
            subtask.harness.setProcessingTime(world.processingTime);
        }
        drain();
    }

    void advanceTtlTime(long by) {
        ttlTime += by;
        subtasks.forEach(subtask -> subtask.harness.setStateTtlProcessingTime(ttlTime));
    }

    void drain() throws Exception {
        for (Subtask subtask : subtasks) {
            subtask.harness.prepareSnapshotPreBarrier(0);
            assertThat(subtask.harness.getEnvironment().getActualExternalFailureCause()).isEmpty();
        }
    }

    @Override
    public void close() {
        for (Subtask subtask : subtasks) {
            if (subtask.harness.getOperator() instanceof Asynchronous operator
                    && operator.getAsyncKeyedStateBackend() instanceof AsyncKeyedStateBackendAdaptor<?> adaptor) {
                adaptor.getKeyedStateBackend().dispose(); // Flink's adaptor leaves RocksDB open
            }
            assertThatCode(subtask.harness::close).doesNotThrowAnyException();
        }
        subtasks.clear();
    }
}
