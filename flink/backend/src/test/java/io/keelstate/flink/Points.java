package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.apache.flink.api.common.JobID;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;

/** The resume points of a cluster, as keelctl shows them. */
record Points(LocalCluster cluster) {
    private List<JsonNode> items(String... command) throws IOException {
        List<JsonNode> items = new ArrayList<>();
        String[] line = Stream.concat(Stream.of(command), Stream.of("-o", "json")).toArray(String[]::new);
        new ObjectMapper().readTree(cluster.keelctl(line)).get("items").forEach(items::add);
        return items;
    }

    private List<JsonNode> whole(JobID job) throws IOException {
        return items("job", "resume-points").stream().filter(item -> item.get("id").asText().equals(job.toString()))
                .toList();
    }

    /** The checkpoints of a job's whole points, newest first. */
    List<Integer> checkpoints(JobID job) throws IOException {
        return whole(job).stream().map(item -> item.get("checkpoint").asInt()).toList();
    }

    void await(JobID job, Integer... checkpoints) throws Exception {
        Await.until(() -> assertThat(checkpoints(job)).containsExactly(checkpoints));
    }

    String newest(JobID job) throws IOException {
        return whole(job).get(0).get("path").asText();
    }

    JsonNode job(JobID job) throws IOException {
        return items("job", "list", job.toString()).get(0);
    }

    /** The ids of the points that have pins in the job's state. */
    List<String> pinned(JobID job, String application) throws IOException {
        return items("mark", "list", "flink", application, "--label", job + ", resume point").stream()
                .map(item -> item.get("id").asText()).toList();
    }
}
