package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.BranchedState;
import io.keelstate.client.Codecs;
import io.keelstate.client.Holder;
import io.keelstate.client.KeelClient;
import io.keelstate.client.Page;
import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.internal.cluster.Notices;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Collectors;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.util.function.FunctionWithException;

/** What a cluster holds of one application, seen past the backend. */
final class Stored {
    private final Configuration config;

    Stored(Configuration config) {
        this.config = config;
    }

    /** A configuration with an application of its own. */
    static Configuration newApplication(LocalCluster cluster, CacheMode mode) {
        return mode.config(cluster).set(KeelstateOptions.APPLICATION, "t" + UUID.randomUUID().toString().replace("-", ""));
    }

    private <T> T read(FunctionWithException<BranchedState<Integer>, T, Exception> reader) throws Exception {
        KeelClient.Builder builder = KeelClient.builder().endpoints(config.get(KeelstateOptions.ENDPOINTS));
        config.getOptional(KeelstateOptions.TLS_DIR).map(Path::of).ifPresent(builder::tls);
        try (KeelClient client = builder.build()) {
            return reader.apply(client.keyspace(config.get(KeelstateOptions.KEYSPACE), Codecs.INT32)
                    .openBranched(config.get(KeelstateOptions.APPLICATION)).get());
        }
    }

    /** It leaves out the pins of resume points, which outlive their job. */
    List<Holder<Integer>> holders() throws Exception {
        return read(all -> all.holders().get()).stream()
                .filter(holder -> !holder.label().contains(", resume point of checkpoint ")).toList();
    }

    /** The label of each mark, by id. */
    Map<String, String> marks() throws Exception {
        return holders().stream().filter(Holder::mark).collect(Collectors.toMap(Holder::id, Holder::label, (a, b) -> a));
    }

    /** Also the branches that tell outside readers of checkpoints have to go. */
    void awaitNothing() throws Exception {
        Stored notices = new Stored(config.clone().set(KeelstateOptions.APPLICATION, Notices.stateOf(config.get(KeelstateOptions.APPLICATION))));
        Await.until(() -> assertThat(holders()).isEmpty());
        Await.until(() -> assertThat(notices.holders()).isEmpty());
    }

    /** The number of a mark's rows from a key on, in all partitions. */
    int rows(String mark, byte[] from) throws Exception {
        return read(all -> {
            int rows = 0;
            for (Holder<Integer> holder : all.holders().get()) {
                for (byte[] next = from; holder.id().equals(mark) && next != null; ) {
                    Page page = all.partition(holder.key(), holder.namespace()).mark(mark).page(next, null, 1000, 1 << 20, true).get();
                    rows += page.rows().size();
                    next = page.next();
                }
            }
            return rows;
        });
    }
}
