import io.keelstate.client.Codecs;
import io.keelstate.client.KeelClient;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;

/** Adds up the distances of each airport's flights in the cluster. The arguments are the endpoints and the file. */
public final class Distances {
    private Distances() {}

    public static void main(String[] args) throws IOException {
        List<String> lines = Files.readAllLines(Path.of(args[1]));
        try (KeelClient client = KeelClient.builder().endpoints(List.of(args[0].split(","))).build()) {
            var miles = client.keyspace("java", Codecs.STRING).declareReducing("miles", "sum", Codecs.INT64).join();
            var origins = new TreeSet<String>();
            var writes = new ArrayList<CompletableFuture<?>>();
            for (String line : lines.subList(1, lines.size())) {
                String[] fields = line.split(",");
                origins.add(fields[3]);
                writes.add(miles.add(fields[3], Long.valueOf(fields[2])));
            }
            writes.forEach(CompletableFuture::join);
            origins.forEach(origin -> System.out.println(origin + "," + miles.get(origin).join()));
        }
    }
}
