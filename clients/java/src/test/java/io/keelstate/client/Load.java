package io.keelstate.client;

import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** The Java load of {@code ksbench clients}; type clientLoad there describes its input and output. */
final class Load {
    private static final int IN_FLIGHT = 64;
    private static final int KEYS = 10_000;

    private Load() {
    }

    public static void main(String[] args) {
        long begun = System.nanoTime();
        KeelClient.Builder builder = KeelClient.builder().endpoints(List.of(args[0]));
        if (Boolean.parseBoolean(args[2])) {
            Totals.of(builder);
        }
        try (KeelClient client = builder.build()) {
            var state = client.keyspace("bench", Codecs.STRING).declareValue("value", Codecs.BYTES).join();
            int keys = Integer.parseInt(args[1]);
            byte[] value = new byte[100];
            Random random = new Random();
            Supplier<CompletableFuture<Void>> write = () -> client.write(
                    random.ints(keys, 0, KEYS).mapToObj(n -> state.setOp("key-" + n, value)).toList());
            write.get().join();
            System.out.println(secondsSince(begun));
            for (Scanner turns = new Scanner(System.in, StandardCharsets.UTF_8); turns.hasNextLine();) {
                System.out.println(rate(write, Double.parseDouble(turns.nextLine())));
            }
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
