package io.keelstate.client;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.stream.IntStream;

/** Runs the client for the protocol suite (docs/protocol-suite.md). */
final class ProtocolDriver {
    private final ArrayDeque<CompletableFuture<Void>> started = new ArrayDeque<>();
    private KeelClient client;
    private Totals totals;
    private ListState<String, String> list;

    public static void main(String[] args) {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines()
                .map(new ProtocolDriver()::answer).forEach(System.out::println);
    }

    private String answer(String line) {
        List<String> words = List.of(line.split(" "));
        try {
            return "ok " + String.join(" ", run(words.get(0), words.subList(1, words.size())));
        } catch (CompletionException wrapped) {
            KeelException e = (KeelException) wrapped.getCause();
            return String.join(" ", "error", e.reason(), e.outcome().name().toLowerCase(Locale.ROOT), e.getMessage());
        }
    }

    private List<String> run(String command, List<String> args) {
        return switch (command) {
            case "features" -> List.of("batches", "concurrent", "detours", "logs", "metrics");
            case "get" -> list.get(args.get(0)).join();
            case "metrics" -> totals.points();
            default -> {
                act(command, args);
                yield List.of();
            }
        };
    }

    private void act(String command, List<String> args) {
        switch (command) {
            case "open" -> {
                KeelClient.Builder builder = KeelClient.builder().endpoints(List.of(args.get(0).split(",")))
                        .timeout(Duration.ofMillis(Long.parseLong(args.get(1))));
                totals = Totals.of(builder);
                client = builder.build();
            }
            case "declare" ->
                list = client.keyspace(args.get(0), keys(args.get(0))).declareList("list", Codecs.STRING).join();
            case "add", "add-concurrently" -> args.stream().skip(1).map(value -> list.add(args.get(0), value))
                    .toList().forEach(CompletableFuture::join);
            case "start" -> started.add(client.write(mutations(args)));
            case "start-atomic" -> started.add(client.writeAtomically(List.of(), mutations(args)));
            case "wait" -> started.remove().join();
            case "close" -> client.close();
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
    }

    private static Codec<String> keys(String type) {
        return switch (type) {
            case "int32" -> Codecs.adapt(Codecs.INT32, Integer::valueOf, Object::toString);
            case "int64" -> Codecs.adapt(Codecs.INT64, Long::valueOf, Object::toString);
            default -> Codecs.STRING;
        };
    }

    private List<Mutation> mutations(List<String> pairs) {
        return IntStream.range(0, pairs.size() / 2)
                .mapToObj(i -> list.addOp(pairs.get(2 * i), pairs.get(2 * i + 1))).toList();
    }
}
