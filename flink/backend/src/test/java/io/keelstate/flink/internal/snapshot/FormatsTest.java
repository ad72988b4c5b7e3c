package io.keelstate.flink.internal.snapshot;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.flink.Fuzz;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.MarkFile;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import io.keelstate.flink.internal.cluster.Marked;
import io.keelstate.flink.internal.cluster.Notice;
import io.keelstate.flink.internal.cluster.Placement;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Table;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.typeutils.base.ListSerializer;
import org.apache.flink.api.common.typeutils.base.LongSerializer;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.core.fs.Path;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.RegisteredKeyValueStateBackendMetaInfo;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.junit.jupiter.api.Test;

/** The frozen bytes of docs/formats/flink-state.md, and fuzzing of their readers. */
class FormatsTest {
    private static final java.nio.file.Path GOLDEN = java.nio.file.Path.of("src/test/resources/golden/v1/formats.txt");
    private static final HexFormat HEX = HexFormat.of();

    private static Manifest manifest(int... withLongKeys) throws IOException {
        BitSet groups = new BitSet();
        Arrays.stream(withLongKeys).forEach(groups::set);
        Placement placement = new Placement("flink", "jobs", KeyGroupRange.of(130, 139), new Placement.Lineage(7, 256))
                .continuing(new Placement("flink", "jobs", KeyGroupRange.of(100, 133), new Placement.Lineage(-2, 256)));
        Marked marked = new Marked(new Mark("cluster", "0123abcd", placement),
                new TreeMap<>(Map.of(130, Map.of(), 139, Map.of(ByteBuffer.wrap(new byte[] {1, 2}), 5))), groups);
        Schema schema = Schema.of(new RegisteredKeyValueStateBackendMetaInfo<>(StateDescriptor.Type.LIST, "amounts",
                VoidNamespaceSerializer.INSTANCE, new ListSerializer<>(LongSerializer.INSTANCE)).snapshot(),
                Tables.groupsOf(KeyGroupRange.of(131, 139)));
        return new Manifest(marked, 300, Manifest.describe(StringSerializer.INSTANCE), List.of(schema));
    }

    private static Notice notice() {
        return new Notice(new Notice.Source("orders", "job", "Operator", "operator", 256), 17, KeyGroupRange.of(130, 139), new byte[] {9});
    }

    private static byte[] path() throws IOException {
        return path(MarkFile.of(manifest().marked().mark()));
    }

    private static byte[] path(MarkFile file) throws IOException {
        return MarkFileSystem.pathOf(file).toString().getBytes(StandardCharsets.ISO_8859_1);
    }

    @Test
    void aPathNamesTheKeyGroupsInUseUnlessThatIsAllOfThem() throws IOException {
        java.nio.file.Path golden = GOLDEN.resolveSibling("../v2/path.txt");
        if (Boolean.getBoolean("rewrite")) {
            Files.write(golden, path(manifest().marked().file()));
        }
        assertThat(path(manifest().marked().file())).isEqualTo(Files.readAllBytes(golden));
        assertThat(MarkFileSystem.fileOf(new Path(Files.readString(golden))).groups().stream())
                .containsExactly(130, 139);
        assertThat(MarkFileSystem.fileOf(new Path(Files.readAllLines(GOLDEN).get(2).split(" ")[1])).groups().stream())
                .hasSize(10);
    }

    @Test
    void thePlacementsOfAPointSkipUnusedKeyGroupsAndStayFew() throws IOException {
        assertThat(manifest().marked().placements()).extracting(Placement::range)
                .containsExactly(KeyGroupRange.of(130, 130), KeyGroupRange.of(139, 139));
        assertThat(manifest().marked().placements().get(0).lineage(130).id()).isEqualTo(-2);
        Placement wide = new Placement("flink", "jobs", KeyGroupRange.of(0, 32767), new Placement.Lineage(7, 32768));
        Marked marked = new Marked(new Mark("cluster", "id", wide), new TreeMap<>(), new BitSet());
        new Random(1).ints(8000, 0, 32768).forEach(group -> marked.groups().put(group, Map.of()));
        BitSet covered = new BitSet();
        assertThat(marked.placements()).hasSizeLessThanOrEqualTo(2048)
                .allSatisfy(placement -> placement.range().forEach(covered::set));
        assertThat(marked.groups().keySet()).allMatch(covered::get);
    }

    @Test
    void theBytesAreFrozen() throws IOException {
        Cells<String> cells = new Cells<>(StringSerializer.INSTANCE, 256);
        Table table = new Table("amounts", Kind.LIST);
        cells.select("k");
        String text = "manifest " + HEX.formatHex(manifest().encode()) + "\nnotice " + HEX.formatHex(notice().encode())
                + "\npath " + new String(path(), StandardCharsets.ISO_8859_1)
                + "\ncell " + HEX.formatHex(cells.cell(table, VoidNamespace.INSTANCE, VoidNamespaceSerializer.INSTANCE))
                + "\ncell " + HEX.formatHex(cells.cell(table, "n", StringSerializer.INSTANCE))
                + "\nlong " + HEX.formatHex(RowKeys.of(table.prefix(), new byte[20_000], 0, 20_000), 0, 10) + "\n";
        if (Boolean.getBoolean("rewrite")) {
            Files.writeString(GOLDEN, text);
        }
        assertThat(text).isEqualTo(Files.readString(GOLDEN));
    }

    @Test
    void theFrozenManifestOpens() throws IOException {
        Manifest read = Manifest.decode(HEX.parseHex(Files.readAllLines(GOLDEN).get(0).split(" ")[1]));
        assertThat(read.marked().groups()).isEqualTo(manifest().marked().groups());
        assertThat(read.marked().mark().placement().lineage(133)).isEqualTo(new Placement.Lineage(-2, 256));
        assertThat(read.marked().mark().placement().lineage(134)).isEqualTo(new Placement.Lineage(7, 256));
        assertThat(read.sequence()).isEqualTo(300);
        assertThat(read.keys(getClass().getClassLoader()).restoreSerializer()).isEqualTo(StringSerializer.INSTANCE);
        assertThat(new RegisteredKeyValueStateBackendMetaInfo<>(read.schemas().get(0).read(getClass().getClassLoader())).getStateSerializer())
                .isEqualTo(new ListSerializer<>(LongSerializer.INSTANCE));
    }

    @Test
    void onlyAManifestWithLongKeysHasVersionTwo() throws IOException {
        java.nio.file.Path golden = GOLDEN.resolveSibling("../v2/manifest.txt");
        if (Boolean.getBoolean("rewrite")) {
            Files.writeString(golden, HEX.formatHex(manifest(139).encode()) + "\n");
        }
        byte[] frozen = HEX.parseHex(Files.readString(golden).strip());
        assertThat(manifest(139).encode()).isEqualTo(frozen);
        assertThat(frozen[4]).isEqualTo((byte) 2);
        assertThat(Manifest.decode(frozen).marked().withLongKeys().stream()).containsExactly(139);
        assertThat(manifest().encode()[4]).isEqualTo((byte) 1);
    }

    @Test
    void aDamagedOrNewerManifestIsRefused() throws IOException {
        byte[] good = manifest().encode();
        for (int i = 0; i < good.length; i++) {
            byte[] flipped = good.clone();
            flipped[i] ^= 0x10;
            assertThatThrownBy(() -> Manifest.decode(flipped)).hasMessageContaining("damaged");
            byte[] cut = Arrays.copyOf(good, i);
            assertThatThrownBy(() -> Manifest.decode(cut)).hasMessageContaining("damaged");
        }
        good[4] = 3;
        assertThatThrownBy(() -> Manifest.decode(Fuzz.sealed(good))).hasMessageContaining("version 3");
    }

    @Test
    void fuzzManifest() throws IOException {
        Fuzz.run(manifest().encode(), Fuzz::sealed, bytes -> Manifest.decode(bytes).encode());
        Fuzz.run(manifest(139).encode(), Fuzz::sealed, bytes -> Manifest.decode(bytes).encode());
    }

    @Test
    void fuzzNotice() throws IOException {
        Fuzz.run(notice().encode(), bytes -> bytes, bytes -> Notice.decode(bytes).encode());
    }

    @Test
    void fuzzPath() throws IOException {
        Fuzz.run(path(manifest().marked().file()), bytes -> bytes, bytes -> {
            String text = new String(bytes, StandardCharsets.ISO_8859_1).replaceAll("[^\\w/-]", "_");
            MarkFile file = MarkFileSystem.fileOf(
                    new Path(MarkFileSystem.ROOT + text.substring(Math.min(6, text.length()))));
            return path(new MarkFile(new Mark(file.mark().clusterId(), "id", file.mark().placement()), file.groups()));
        });
    }
}
