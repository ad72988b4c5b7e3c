package io.keelstate.flink.reader;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.CacheMode;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.KeelstateStateBackend;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.UUID;
import java.util.concurrent.RunnableFuture;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.State;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.fs.CloseableRegistry;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.jobgraph.OperatorID;
import org.apache.flink.runtime.operators.testutils.MockEnvironment;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.KeyGroupRangeAssignment;
import org.apache.flink.runtime.state.KeyedStateBackendParametersImpl;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.memory.MemCheckpointStreamFactory;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;
import org.apache.flink.runtime.testutils.CommonTestUtils;
import org.apache.flink.runtime.util.OperatorSubtaskDescriptionText;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.graph.StreamGraphHasherV2;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Tag("slow")
@Timeout(120)
class StateReaderTest {
    private static final int GROUPS = 200;
    private static final String UID = "accounts";

    /** The reader has only the checkpoint's description of it. */
    public static class Account {
        public long balance;
        public String owner;
    }

    private final String jobName = "bank " + UUID.randomUUID();
    private final MockEnvironment env = MockEnvironment.builder().setJobName(jobName).build();
    private final List<AbstractKeyedStateBackend<String>> started = new ArrayList<>();
    private Configuration config = CacheMode.WARM.config(LocalCluster.shared());

    @AfterEach
    void stop() throws Exception {
        started.forEach(AbstractKeyedStateBackend::dispose);
        env.close();
    }

    /** The id that Flink gives an operator with the uid. */
    private static OperatorID operatorId() {
        StreamExecutionEnvironment job = new StreamExecutionEnvironment();
        int node = job.fromSequence(0, 1).map(n -> n).uid(UID).getId();
        return new OperatorID(
                new StreamGraphHasherV2().traverseStreamGraphAndGenerateHashes(job.getStreamGraph()).get(node));
    }

    /** The subtasks of one operator. */
    private final class Job {
        private final List<AbstractKeyedStateBackend<String>> subtasks = new ArrayList<>();

        Job(JobID id, int parallelism, List<KeyedStateHandle> from) throws Exception {
            for (int i = 0; i < parallelism; i++) {
                String operator = new OperatorSubtaskDescriptionText(operatorId(),
                        "KeyedProcessOperator", i, parallelism).toString();
                subtasks.add(new KeelstateStateBackend().configure(config, null).createKeyedStateBackend(new KeyedStateBackendParametersImpl<>(
                        env, id, operator, StringSerializer.INSTANCE, GROUPS,
                        KeyGroupRangeAssignment.computeKeyGroupRangeForOperatorIndex(GROUPS, parallelism, i), null, TtlTimeProvider.DEFAULT,
                        new UnregisteredMetricsGroup(), from, new CloseableRegistry())));
            }
            started.addAll(subtasks);
        }

        AbstractKeyedStateBackend<String> at(String key) {
            AbstractKeyedStateBackend<String> owner = subtasks.get(KeyGroupRangeAssignment.assignKeyToParallelOperator(key, GROUPS, subtasks.size()));
            owner.setCurrentKey(key);
            return owner;
        }

        <S extends State> S state(String key, StateDescriptor<S, ?> descriptor) throws Exception {
            return at(key).getPartitionedState(VoidNamespace.INSTANCE, VoidNamespaceSerializer.INSTANCE, descriptor);
        }

        void setBalances(int keys, long balance) throws Exception {
            for (int i = 0; i < keys; i++) {
                Account account = new Account();
                account.balance = balance;
                account.owner = "owner " + i;
                state("k" + i, new ValueStateDescriptor<>("account", Account.class)).update(account);
            }
        }

        List<KeyedStateHandle> checkpoint(long id) throws Exception {
            List<KeyedStateHandle> handles = new ArrayList<>();
            for (AbstractKeyedStateBackend<String> subtask : subtasks) {
                RunnableFuture<SnapshotResult<KeyedStateHandle>> future = subtask.snapshot(id, 0, new MemCheckpointStreamFactory(1 << 20),
                        CheckpointOptions.forCheckpointWithDefaultLocation());
                future.run();
                handles.add(future.get().getJobManagerOwnedSnapshot());
            }
            return handles;
        }

        /** Only one subtask hears of it. */
        List<KeyedStateHandle> complete(long id) throws Exception {
            List<KeyedStateHandle> handles = checkpoint(id);
            subtasks.get(0).notifyCheckpointComplete(id);
            return handles;
        }
    }

    /** Notices are written in the background. */
    private static CheckpointedState await(StateReader reader, String job, long checkpoint) throws Exception {
        CheckpointedState[] found = {null};
        CommonTestUtils.waitUntilCondition(() -> {
            try {
                found[0] = reader.lastCheckpoint(job, UID);
                return found[0].checkpointId() == checkpoint && found[0].entries("account").count() > 0;
            } catch (NoSuchElementException | CheckpointGoneException notYet) {
                return false;
            }
        }, 10);
        return found[0];
    }

    private static long balances(CheckpointedState state) {
        return state.<String, Account>entries("account").mapToLong(entry -> entry.value().balance).sum();
    }

    private StateReader reader() {
        return new StateReader(config, getClass().getClassLoader());
    }

    @Test
    void readsEveryKindAtTheLastCompletedCheckpoint() throws Exception {
        Job job = new Job(new JobID(), 3, List.of());
        job.setBalances(500, 1);
        ListStateDescriptor<String> notes = new ListStateDescriptor<>("notes", String.class);
        notes.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofDays(1)).build());
        String large = "x".repeat(5 << 20);
        job.state("k1", notes).addAll(List.of("a", large));
        job.checkpoint(1);
        job.state("k1", notes).add("b");
        MapState<String, Integer> limits = job.at("k2").getPartitionedState(new TimeWindow(0, 10), new TimeWindow.Serializer(),
                new MapStateDescriptor<>("limits", String.class, Integer.class));
        limits.put("day", 5);
        limits.put("week", null);
        job.complete(2);
        job.setBalances(500, 7);
        job.checkpoint(3);

        try (StateReader reader = reader(); CheckpointedState state = await(reader, jobName, 2)) {
            assertThat(state.stateNames()).containsExactly("account", "limits", "notes");
            assertThat(state.<Account>get("account", "k7").owner).isEqualTo("owner 7");
            assertThat(state.<Account>get("account", "nobody")).isNull();
            assertThat(balances(state)).isEqualTo(500);
            assertThat(state.<List<String>>get("notes", "k1")).isEqualTo(List.of("a", large, "b"));
            assertThat(state.<Map<String, Integer>>get("limits", "k2", new TimeWindow(0, 10))).hasToString("{day=5, week=null}");
            assertThat(state.entries("limits").map(entry -> entry.key() + " " + entry.namespace())).containsExactly("k2 " + new TimeWindow(0, 10));
            assertThatThrownBy(() -> state.get("acount", "k1")).hasMessageContaining("[account, limits, notes]");
            assertThatThrownBy(() -> state.get("account", 7)).hasMessageContaining("java.lang.Integer is not the type of the state's key");
            assertThatThrownBy(() -> state.get("limits", "k2")).hasMessageContaining("not the type of the state's namespace");
            assertThatThrownBy(() -> reader.lastCheckpoint(jobName, "other")).hasMessageContaining(jobName).hasMessageContaining("\"other\"");
        }
    }

    @Test
    void aDiscardedCheckpointIsGoneUnlessItIsPinned() throws Exception {
        Job job = new Job(new JobID(), 2, List.of());
        job.setBalances(100, 1);
        List<KeyedStateHandle> first = job.complete(1);
        try (StateReader reader = reader(); CheckpointedState plain = await(reader, jobName, 1);
                CheckpointedState pinned = await(reader, jobName, 1).pin()) {
            job.setBalances(100, 2);
            job.complete(2);
            for (KeyedStateHandle handle : first) {
                handle.discardState();
            }
            assertThatThrownBy(() -> plain.get("account", "k1")).isInstanceOf(CheckpointGoneException.class).hasMessageContaining("num-retained");
            assertThatThrownBy(() -> balances(plain)).isInstanceOf(CheckpointGoneException.class);
            assertThatThrownBy(plain::pin).isInstanceOf(CheckpointGoneException.class);
            assertThat(balances(pinned)).isEqualTo(100);
            assertThat(balances(await(reader, jobName, 2))).isEqualTo(200);
        }
    }

    @Test
    void aRestoredJobIsReadableAtOnceAndAMissingSubtaskIsNoEmptyOne() throws Exception {
        Job first = new Job(new JobID(), 2, List.of());
        first.setBalances(100, 1);
        JobID id = new JobID();
        Job second = new Job(id, 3, first.complete(4));
        try (StateReader reader = reader()) {
            assertThat(balances(await(reader, id.toString(), 4))).isEqualTo(100);
            CommonTestUtils.waitUntilCondition(() -> reader.operators().stream().filter(o -> o.jobName().equals(jobName)).count() == 2, 10);
            assertThatThrownBy(() -> reader.lastCheckpoint(jobName, UID)).hasMessageContaining("Several jobs").hasMessageContaining(id.toString());

            second.complete(5);
            await(reader, id.toString(), 5);
            second.subtasks.get(2).dispose();
            CommonTestUtils.waitUntilCondition(() -> {
                try {
                    assertThat(balances(reader.lastCheckpoint(id.toString(), UID))).isEqualTo(100);
                    return false;
                } catch (CheckpointGoneException e) {
                    return e.getMessage().contains("has finished");
                }
            }, 10);
        }
    }

    @Test
    void theReadRoleIsEnough() throws Exception {
        try (LocalCluster secured = LocalCluster.startWithTls(1, 2)) {
            config = CacheMode.WARM.config(secured).set(KeelstateOptions.TLS_DIR, secured.clientCertificate("job", "--write", "flink").toString());
            Job job = new Job(new JobID(), 1, List.of());
            job.setBalances(10, 1);
            job.complete(1);
            config.set(KeelstateOptions.TLS_DIR, secured.clientCertificate("dashboard", "--read", "flink").toString());
            try (StateReader reader = reader(); CheckpointedState state = await(reader, jobName, 1)) {
                assertThatThrownBy(state::pin).hasMessageContaining("write role");
                assertThat(balances(state)).isEqualTo(10);
            }
            config.set(KeelstateOptions.APPLICATION, "other");
            try (StateReader reader = reader()) {
                assertThatThrownBy(reader::operators).hasMessageContaining("flink/other").hasMessageContaining(KeelstateOptions.APPLICATION.key());
            }
        }
    }
}
