package io.keelstate.flink.internal.resume;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.flink.Fuzz;
import io.keelstate.flink.internal.cluster.Placement;
import io.keelstate.flink.internal.snapshot.Origin;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.OptionalLong;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The frozen bytes of docs/formats/resume-point.md, and fuzzing of their readers. */
class PointFormatsTest {
    /** The cluster's tests read it too. */
    private static final Path GOLDEN = Path.of("../../internal/jobs/flinkfmt/testdata/golden/v1/record.txt");
    private static final String JOB = "000000000000000f00000000000000f1";
    private static final PointPath PATH = new PointPath("a b*", "é~+.x_-", JOB, "0123456789abcdef0123456789abcdef");

    private static PointRecord record() {
        Policy policy = new Policy(2, 4, Duration.ofMinutes(1), Duration.ofSeconds(10), Duration.ofDays(7));
        var line = new PointRecord.Line("cluster", 3, List.of(5L, -1L),
                OptionalLong.of(Origin.tagOf(JobID.fromHexString(JOB))));
        return new PointRecord(true, "orders €", line, 17, List.of(2000L, 1000L), policy, 9, 300, 77,
                List.of(new Placement("flink", "jobs", KeyGroupRange.of(4, 12), new Placement.Lineage(7, 128))));
    }

    @Test
    void golden() throws IOException {
        if (Boolean.getBoolean("rewrite")) {
            Files.writeString(GOLDEN, HexFormat.of().formatHex(record().encode()) + "\n");
        }
        byte[] frozen = HexFormat.of().parseHex(Files.readString(GOLDEN).strip());
        assertThat(record().encode()).isEqualTo(frozen);
        assertThat(PointRecord.decode(frozen).encode()).isEqualTo(frozen);
        assertThat(PATH).hasToString("keel:/resume/a%20b%2A/%C3%A9%7E%2B.x_-/" + JOB + "/" + PATH.id());
        assertThat(PointPath.parse(" " + PATH.toString().replace(":/", ":///") + "/\n")).isEqualTo(PATH);
    }

    @Test
    void damagedOrNewerRecordIsRefused() throws IOException {
        byte[] good = record().encode();
        for (int i = 0; i < good.length; i++) {
            byte[] flipped = good.clone();
            flipped[i] ^= 0x10;
            for (byte[] bad : List.of(flipped, Arrays.copyOf(good, i))) {
                assertThatThrownBy(() -> PointRecord.decode(bad)).hasMessageContaining("damaged");
            }
        }
        good[4] = 2;
        assertThatThrownBy(() -> PointRecord.decode(Fuzz.sealed(good))).hasMessageContaining("version 2");
    }

    @Test
    void fuzzRecord() throws IOException {
        Fuzz.run(record().encode(), Fuzz::sealed, bytes -> PointRecord.decode(bytes).encode());
    }

    @Test
    void fuzzPath() throws IOException {
        Fuzz.run(PATH.toString().getBytes(StandardCharsets.UTF_8), bytes -> bytes,
                bytes -> PointPath.parse(new String(bytes, StandardCharsets.UTF_8)).toString()
                        .getBytes(StandardCharsets.UTF_8));
    }

    @Test
    @Tag("slow")
    void timesStayFewAndCloseAfterAMillionPoints() {
        List<Long> times = List.of();
        for (long minute = 1; minute <= 1_000_000; minute++) {
            times = PointRecord.timesAfter(minute * 60_000, times);
        }
        assertThat(times).hasSizeLessThan(200).endsWith(60_000L);
        for (int i = 1; i < times.size(); i++) {
            assertThat(times.get(i - 1) - times.get(i))
                    .isBetween(1L, Math.max(60_000, (times.get(0) - times.get(i - 1)) / 8));
        }
        assertThat(PointRecord.timesAfter(5, List.of(9L))).containsExactly(10L, 9L);
    }
}
