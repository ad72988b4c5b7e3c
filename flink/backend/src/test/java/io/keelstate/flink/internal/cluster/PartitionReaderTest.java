package io.keelstate.flink.internal.cluster;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.Contents;
import io.keelstate.client.Partition;
import io.keelstate.client.Row;
import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.CacheMode;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("slow")
class PartitionReaderTest {
    /** The cache reads ahead over rows that it is writing. */
    @Test
    void halfWrittenValueWaitsForItsWriterAndFailsWithoutOne() {
        byte[] key = {1};
        int length = Chunks.CHUNK_BYTES + 1;
        List<Row> rows = new ArrayList<>();
        Chunks.encode(new Row(key, new byte[length]), new HashMap<>(), rows);
        try (Connection connection = Connection.to(
                Target.of(CacheMode.WARM.config(LocalCluster.shared())), "flink")) {
            Partition partition = Application.declare(connection, "flink", "half-written").join().state().partition(0, null);
            connection.client().write(List.of(partition.open("b", null, ""), partition.write("b", rows.subList(0, 2)))).join();
            CompletableFuture<Contents> branch = CompletableFuture.completedFuture(partition.branch("b"));

            assertThatThrownBy(() -> new PartitionReader(connection, group -> branch).get(0, List.of(key)).join())
                    .hasMessageContaining("lacks some of its chunks");
            PartitionReader reader = new PartitionReader(connection, group -> branch,
                    () -> connection.client().write(List.of(partition.write("b", rows.subList(2, 3)))));
            assertThat(reader.page(0, key, new byte[] {2}, 1, 1, false).join().rows().get(0).value().length).isEqualTo(length);
        }
    }
}
