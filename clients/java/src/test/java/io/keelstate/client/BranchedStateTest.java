package io.keelstate.client;

import static io.keelstate.client.Support.bytes;
import static io.keelstate.client.Support.fails;
import static io.keelstate.client.Support.refuses;
import static io.keelstate.client.Support.text;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keelstate.client.testing.LocalCluster;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;

class BranchedStateTest {
    private final KeelClient client = Support.connect(LocalCluster.shared());
    private String name;
    private BranchedState<Integer> state;
    private Partition part;

    @BeforeEach
    void declare(TestInfo test) {
        name = test.getTestMethod().orElseThrow().getName();
        state = client.keyspace("branched", Codecs.INT32).declareBranched(name).join();
        part = state.partition(7, null);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private static Row row(String key, String value) {
        return new Row(bytes(key), value == null ? null : bytes(value));
    }

    private static List<String> get(Contents contents, String... keys) {
        return contents.get(Arrays.stream(keys).map(Support::bytes).toList()).join().stream().map(Support::text).toList();
    }

    @Test
    void aCopyOutlivesItsMarkAndIsListedUnderItsKey() {
        client.write(List.of(part.open("b", null, ""), part.write("b", List.of(row("k", "v"))),
                part.mark("b", "m", "", 1),
                part.copy("m", "pin", "kept"), part.release("m"), part.close("b"))).join();
        client.write(IntStream.range(8, 500).mapToObj(key -> state.partition(key, null).open("other", null, ""))
                .toList())
                .join();
        assertEquals(List.of("v"), get(part.mark("pin"), "k"));
        assertEquals(List.of("kept"), state.holders(7).join().stream().map(Holder::label).toList());
        Support.fails("not_found", "no mark", client.write(List.of(part.copy("m", "late", ""))));
        assertEquals(5, client.clusterVersion().join());
    }

    @Test
    void aMarkKeepsWhatItsBranchHeld() {
        client.write(List.of(part.open("b1", null, "first"), part.write("b1", List.of(row("a", "1"), row("b", ""), row("", "e")))));
        client.write(List.of(part.mark("b1", "m1", "label", 3)));
        client.write(List.of(part.write("b1", List.of(row("a", null), row("c", "3"))), part.open("b2", "m1", null))).join();

        assertEquals(Arrays.asList(null, "", "3", "e"), get(part.branch("b1"), "a", "b", "c", ""));
        assertEquals(Arrays.asList("1", "", null), get(part.mark("m1"), "a", "b", "c"));
        assertEquals(List.of("1"), get(part.branch("b2"), "a"));
        assertEquals(List.of(), get(part.branch("b2")));
        fails("precondition_failed", "", client.write(List.of(part.mark("b1", "m2", "", 4))));

        client.write(List.of(part.release("m1"), part.close("b1"))).join();
        fails("not_found", LocalCluster.shared().endpoints().get(0), part.mark("m1").get(List.of(bytes("a"))));
        fails("not_found", "", part.branch("b1").page(null, null, 1, 1, false));
    }

    @Test
    void pagesCoverARange() {
        List<Row> rows = IntStream.range(100, 200).mapToObj(i -> row("k" + i, "v" + i)).toList();
        client.write(List.of(part.open("b", null, ""), part.write("b", rows))).join();
        List<String> seen = new ArrayList<>();
        for (byte[] from = bytes("k110"); from != null;) {
            Page page = part.branch("b").page(from, bytes("k150"), 7, 1 << 20, false).join();
            assertTrue(page.rows().size() <= 7);
            page.rows().forEach(row -> seen.add(text(row.key()) + text(row.value())));
            from = page.next();
        }
        assertEquals(IntStream.range(110, 150).mapToObj(i -> "k" + i + "v" + i).toList(), seen);

        Page keys = part.branch("b").page(new byte[0], null, Integer.MAX_VALUE, Integer.MAX_VALUE, true).join();
        assertEquals(100, keys.rows().size());
        assertNull(keys.rows().get(0).value());
        assertNull(keys.next());
    }

    @Test
    void holdersComeFromAllShardsAndBranchesCloseWithTheClient() {
        int[] keys = KeyGroups.int32KeyPerGroup(client.cluster().join().keyGroups());
        try (KeelClient other = Support.connect(LocalCluster.shared())) {
            BranchedState<Integer> same = other.keyspace("branched", Codecs.INT32).openBranched(name).join();
            other.write(Arrays.stream(keys).mapToObj(key -> same.partition(key, bytes("ns")))
                    .flatMap(p -> List.of(p.open("b", null, ""), p.mark("b", "m", "kept", 0)).stream()).toList()).join();
            assertEquals(2 * keys.length, state.holders().join().size());
        }
        Support.await("the branches to close", () -> state.holders().join().size() == keys.length);
        List<Holder<Integer>> marks = state.holders().join();
        assertArrayEquals(keys, marks.stream().mapToInt(Holder::key).toArray());
        Holder<Integer> mark = marks.get(0);
        assertEquals(List.of("ns", "m", true, "kept", 0L),
                List.of(text(mark.namespace()), mark.id(), mark.mark(), mark.label(), mark.writes()));
    }

    @Test
    @Tag("slow")
    void writesAndReadsMayExceedARequest() {
        List<Row> rows = new ArrayList<>();
        for (int i = 0; i < 120_000; i++) {
            rows.add(row("k" + i, "v" + i));
        }
        for (int i = 0; i < 5; i++) {
            byte[] value = new byte[4 << 20];
            Arrays.fill(value, (byte) i);
            rows.add(new Row(bytes("large" + i), value));
        }
        List<Mutation> all = new ArrayList<>(List.of(part.open("b", null, ""), part.write("b", rows)));
        IntStream.range(0, 12_000).forEach(i -> all.add(part.write("b", List.of(row("last", "v" + i)))));
        all.add(part.mark("b", "m", "", rows.size() + 12_000));
        client.write(all).join();

        List<byte[]> values = part.mark("m").get(rows.stream().map(Row::key).toList()).join();
        assertArrayEquals(rows.stream().map(Row::value).toArray(), values.toArray());
        assertEquals(List.of("v11999"), get(part.mark("m"), "last"));

        // Together these answers exceed a message.
        List<CompletableFuture<List<byte[]>>> burst = IntStream.range(0, 15)
                .mapToObj(i -> state.partition(7, null).mark("m").get(List.of(bytes("large" + i % 5)))).toList();
        IntStream.range(0, 15).forEach(i -> assertArrayEquals(rows.get(120_000 + i % 5).value(), burst.get(i).join().get(0)));
    }

    @Test
    void aFailedReadDoesNotHarmThoseBesideIt() {
        List<Row> rows = IntStream.range(0, 100).mapToObj(i -> row("k" + i, "v" + i)).toList();
        client.write(List.of(part.open("b", null, ""), part.write("b", rows))).join();
        List<CompletableFuture<List<byte[]>>> reads = IntStream.range(0, 20_000)
                .mapToObj(i -> part.branch(i % 1000 == 0 ? "gone" : "b").get(List.of(bytes("k" + i % 100)))).toList();
        for (int i = 0; i < reads.size(); i++) {
            if (i % 1000 == 0) {
                fails("not_found", "", reads.get(i));
            } else {
                assertEquals("v" + i % 100, text(reads.get(i).join().get(0)));
            }
        }
    }

    @Test
    void aWriteThatFailsInOneShardHasAnUnknownOutcome() {
        int[] keys = KeyGroups.int32KeyPerGroup(128);
        Mutation bad = state.partition(keys[0], null).open("b", "gone", "");
        assertEquals(Outcome.NOT_APPLIED, fails("not_found", "", client.write(List.of(bad))).outcome());
        Mutation good = state.partition(keys[127], null).open("b", null, "");
        assertEquals(Outcome.UNKNOWN, fails("not_found", "other parts", client.write(List.of(bad, good))).outcome());
    }

    @Test
    void badArgumentsNameTheirLimit() {
        refuses("too_large", "at most 32768", () -> part.write("b", List.of(new Row(new byte[32769], new byte[0]))));
        refuses("too_large", "at most 4194304", () -> part.write("b", List.of(new Row(new byte[1], new byte[(4 << 20) + 1]))));
        refuses("too_large", "namespace", () -> state.partition(1, new byte[32769]));
        refuses("too_large", "label", () -> part.open("b", null, "x".repeat(1025)));
        refuses("invalid_argument", "without spaces", () -> part.open("a b", null, ""));
        refuses("invalid_argument", "null", () -> state.partition(null, null));
        fails("too_large", "keys", part.branch("b").get(List.of(new byte[32769])));
        fails("invalid_argument", "maxRows", part.branch("b").page(null, null, 0, 1, false));
        fails("undeclared_state", name, client.keyspace("branched", Codecs.INT32).openBranched("missing"));
        fails("conflict", "int32", client.keyspace("branched", Codecs.STRING).openBranched(name));
    }
}
