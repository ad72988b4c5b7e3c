package io.keelstate.client;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** The Java side of {@code ksbench clients}. Its arguments are an endpoint, a work, seconds, and whether to count. */
final class Load {
    private static final double WARMUP_SECONDS = 6;
    private static final int IN_FLIGHT = 64;
    private static final int KEYS = 10_000;

    private Load() {
    }

    public static void main(String[] args) {
        long begun = System.nanoTime();
        KeelClient.Builder builder = KeelClient.builder().endpoints(List.of(args[0]));
        if (Boolean.parseBoolean(args[3])) {
            Totals.of(builder);
        }
        try (KeelClient client = builder.build()) {
            var state = client.keyspace("bench", Codecs.STRING).declareValue("value", Codecs.BYTES).join();
            int keys = args[1].equals("write") ? 1 : 100;
            byte[] value = new byte[100];
            Random random = new Random();
            Supplier<CompletableFuture<Void>> write = () -> client.write(
                    random.ints(keys, 0, KEYS).mapToObj(n -> state.setOp("key-" + n, value)).toList());
            write.get().join();
            if (args[1].equals("first")) {
                System.out.println("{\"seconds\": " + secondsSince(begun) + "}");
                return;
            }
            rate(write, WARMUP_SECONDS);
            System.out.println("{\"keys_per_s\": " + keys * rate(write, Double.parseDouble(args[2])) + "}");
        }
    }

    private static double rate(Supplier<CompletableFuture<Void>> write, double seconds) {
        ArrayDeque<CompletableFuture<Void>> open = new ArrayDeque<>();
        long begun = System.nanoTime();
        long calls = 0;
        for (; secondsSince(begun) < seconds; calls++) {
            open.add(write.get());
            if (open.size() == IN_FLIGHT) {
                open.remove().join();
            }
        }
        open.forEach(CompletableFuture::join);
        return calls / secondsSince(begun);
    }

    private static double secondsSince(long nanos) {
        return (System.nanoTime() - nanos) / 1e9;
    }
}
