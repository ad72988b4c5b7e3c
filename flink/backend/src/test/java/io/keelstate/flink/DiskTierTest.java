package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import io.keelstate.flink.internal.disk.Status;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.stream.Stream;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeutils.base.array.BytePrimitiveArraySerializer;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.util.FileUtils;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The disk tier with real files and a real node, under state of eight times the cache. */
class DiskTierTest {
    private static final int KEYS = 4000;
    private static final int VALUE_BYTES = 1000;
    private static final ValueStateDescriptor<byte[]> VALUE =
            new ValueStateDescriptor<>("value", BytePrimitiveArraySerializer.INSTANCE);

    @TempDir
    Path dir;
    private final Rig rig = new Rig(CacheMode.WARM);
    private final Random random = new Random(1);
    private final ByteArrayOutputStream log = new ByteArrayOutputStream();
    private final PrintStream errors = System.err;
    private byte[][] expected = new byte[KEYS][];
    private AbstractKeyedStateBackend<Integer> backend;
    private ValueState<byte[]> state;

    @BeforeEach
    void configure() {
        System.setErr(new PrintStream(log, true));
        rig.job = new JobID();
        rig.maxParallelism = 16;
        rig.config.set(KeelstateOptions.CACHE_SIZE, MemorySize.parse("512kb"));
        rig.config.set(KeelstateOptions.DISK_DIRECTORIES, List.of(dir.toString()));
    }

    @AfterEach
    void nothingIsLeft() throws Exception {
        System.setErr(errors);
        errors.print(log);
        rig.close();
        Await.until(() -> assertThat(dir).isEmptyDirectory());
    }

    private void open(KeyedStateHandle... handles) throws Exception {
        rig.disposeBackends();
        backend = rig.open(handles);
        state = Rig.state(backend, VALUE);
    }

    /** Writes or deletes every so many keys. */
    private void change(int stride) throws IOException {
        for (int key = random.nextInt(stride); key < KEYS; key += stride) {
            expected[key] = random.nextInt(10) == 0 ? null : new byte[VALUE_BYTES];
            if (expected[key] != null) {
                random.nextBytes(expected[key]);
            }
            backend.setCurrentKey(key);
            state.update(expected[key]);
        }
    }

    private void checkAll() throws IOException {
        for (int key = 0; key < KEYS; key++) {
            backend.setCurrentKey(key);
            assertThat(Arrays.equals(state.value(), expected[key])).as("the value of key %d", key).isTrue();
        }
    }

    private double gauge(String name) {
        return rig.gauges.get(name);
    }

    private void awaitStatus(Status status) throws Exception {
        Await.until(() -> assertThat(gauge("diskStatus")).isEqualTo(status.code));
    }

    private void checkAllFromDisk() throws Exception {
        Await.until(() -> assertThat(gauge("diskFilled")).isOne());
        double remote = gauge("remoteReads");
        double hits = gauge("diskHits");
        checkAll();
        assertThat(gauge("remoteReads")).isEqualTo(remote);
        assertThat(gauge("diskHits") - hits).isGreaterThan(KEYS / 2);
    }

    private List<String> warnings() {
        return log.toString().lines().filter(line -> line.contains("WARN") && line.contains("disk tier")).toList();
    }

    @Test
    void aFilledTierAnswersEveryMissAndASuccessorSeesOnlyTheCheckpoint() throws Exception {
        open();
        change(1);
        checkAllFromDisk();
        KeyedStateHandle checkpoint = Rig.checkpoint(backend);
        byte[][] atCheckpoint = expected.clone();
        change(1);

        open(checkpoint);
        expected = atCheckpoint;
        change(3); // while it fills
        checkAllFromDisk();
        assertThat(gauge("bytesRead")).isLessThan(2.0 * KEYS * VALUE_BYTES);
        assertThat(gauge("diskStatus")).isEqualTo(Status.IN_USE.code);
        assertThat(warnings()).isEmpty();
    }

    @Test
    @Tag("slow")
    void largeStateIsCopiedAfterARestoreThoughNobodyReadsIt() throws Exception {
        open();
        change(1);
        open(Rig.checkpoint(backend));
        checkAllFromDisk();
        assertThat(gauge("bytesRead")).isLessThan(1.1 * KEYS * VALUE_BYTES);
    }

    @Test
    void stateThatFitsTheCacheLeavesTheDiskAlone() throws Exception {
        rig.config.set(KeelstateOptions.CACHE_SIZE, MemorySize.parse("16mb"));
        open();
        change(1);
        open(Rig.checkpoint(backend));
        checkAll();
        assertThat(gauge("diskStatus")).isEqualTo(Status.NOT_NEEDED.code);
        assertThat(dir).isEmptyDirectory();
    }

    @Test
    @Tag("slow")
    void aSmallTierHoldsSomeKeyGroupsWithinItsSize() throws Exception {
        MemorySize size = MemorySize.parse("3mb");
        rig.config.set(KeelstateOptions.DISK_SIZE, size);
        open();
        for (int round = 0; round < 12; round++) {
            change(4);
            assertThat(gauge("diskBytes")).isLessThanOrEqualTo(size.getBytes());
        }
        awaitStatus(Status.FULL);
        checkAll();
        assertThat(gauge("diskFilled")).isLessThan(1);
        assertThat(gauge("diskHits")).isPositive();
        assertThat(warnings()).singleElement().asString().contains("state.backend.keelstate.disk.size", "3 mb");
    }

    @Test
    @Tag("slow")
    void aDamagedFileCostsOnlySpeed() throws Exception {
        rig.config.set(KeelstateOptions.DISK_SIZE, MemorySize.parse("32mb")); // which makes the memtables small
        open();
        change(1);
        checkAllFromDisk();
        Await.until(() -> {
            damageTables();
            change(2);
            assertThat(gauge("diskStatus")).isEqualTo(Status.DAMAGED.code);
        });
        checkAll();
        assertThat(warnings()).singleElement().asString().contains(dir.toString(), "No state is lost");
    }

    private void damageTables() throws IOException {
        try (Stream<Path> files = Files.walk(dir)) {
            for (Path table : files.filter(file -> file.toString().endsWith(".sst")).toList()) {
                // It must not create a file that the tier has just deleted.
                try (FileChannel file = FileChannel.open(table, StandardOpenOption.WRITE)) {
                    for (long at = 100; at < file.size() / 2; at += 3000) {
                        file.write(ByteBuffer.allocate(Long.BYTES).putLong(0, random.nextLong()), at);
                    }
                }
            }
        }
    }

    private void runsWithout(Status status, String... words) throws Exception {
        open();
        assertThat(gauge("diskStatus")).as("it says so before the tier is needed").isEqualTo(status.code);
        change(2);
        open(Rig.checkpoint(backend));
        checkAll();
        assertThat(gauge("diskStatus")).isEqualTo(status.code);
        assertThat(gauge("diskHits")).isZero();
        assertThat(warnings()).hasSize(Math.min(1, words.length)).allSatisfy(line -> assertThat(line).contains(words));
    }

    @Test
    void aSizeOfZeroSwitchesItOff() throws Exception {
        rig.config.setString("state.backend.keelstate.disk.size", "0");
        runsWithout(Status.SWITCHED_OFF);
    }

    @Test
    void withoutManagedMemory() throws Exception {
        rig.managedFraction = 0;
        runsWithout(Status.NO_MANAGED_MEMORY, "taskmanager.memory.managed.fraction");
    }

    @Test
    void withoutItsDirectory() throws Exception {
        rig.config.set(KeelstateOptions.DISK_DIRECTORIES, List.of(dir.resolve("nvme").toString()));
        runsWithout(Status.NO_DIRECTORY, dir.resolve("nvme") + " is missing", "disk.directories");
    }

    @Test
    void itTakesTheDirectoriesOfRocksDbAndSkipsOneThatIsMissing() throws Exception {
        rig.config.removeConfig(KeelstateOptions.DISK_DIRECTORIES);
        rig.config.setString("state.backend.rocksdb.localdir", dir.resolve("a") + ":file://" + dir + ", " + dir + "/b");
        open();
        change(1);
        checkAllFromDisk();
        assertThat(dir).isNotEmptyDirectory();
        assertThat(warnings()).hasSize(2).anyMatch(line -> line.contains(dir.resolve("a") + " is missing"))
                .anyMatch(line -> line.contains(dir.resolve("b") + " is missing"));
    }

    @Test
    void withAFileForItsDirectory() throws Exception {
        rig.config.set(KeelstateOptions.DISK_DIRECTORIES, List.of("pom.xml"));
        runsWithout(Status.NO_DIRECTORY, Path.of("pom.xml").toAbsolutePath() + " is a file");
    }

    @Test
    @Tag("slow")
    void itNoticesThatItsFilesWereDeletedThoughNothingIsWritten() throws Exception {
        open();
        change(1);
        checkAllFromDisk();
        Await.until(() -> FileUtils.cleanDirectory(dir.toFile()));
        awaitStatus(Status.DAMAGED);
        checkAll();
    }

    private static boolean run(String... command) throws Exception {
        return new ProcessBuilder(command).start().waitFor() == 0;
    }

    private void mounted(String options, AutoCloseable test) throws Exception {
        assumeTrue(run("mount", "-t", "tmpfs", "-o", options, "tmpfs", dir.toString()), "only root can mount");
        try {
            test.close();
        } finally {
            rig.disposeBackends();
            run("umount", "--lazy", dir.toString());
        }
    }

    @Test
    void withAReadOnlyDirectory() throws Exception {
        mounted("ro", () -> runsWithout(Status.READ_ONLY, dir + " is read-only"));
    }

    @Test
    @Tag("slow")
    void aFileSystemThatOthersFillCostsOnlySpeed() throws Exception {
        mounted("size=32m", () -> {
            open();
            change(1);
            checkAllFromDisk();
            run("dd", "if=/dev/zero", "of=" + dir.resolve("ballast"), "bs=64k", "count=512");
            change(1);
            awaitStatus(Status.FULL);
            checkAll();
            assertThat(warnings()).singleElement().asString().contains("The file system of " + dir);
        });
    }
}
