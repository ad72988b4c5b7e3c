package io.keelstate.flink.bench;

import java.time.Duration;
import java.util.Map;
import java.util.SplittableRandom;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.runtime.typeutils.InternalTypeInfo;
import org.apache.flink.table.types.DataType;

/**
 * A join and an aggregation with async state. The first events write every key, and the timed ones pick keys at random.
 */
final class LargeSql {
    static final int VALUE_BYTES = 512;

    static final Map<String, String> QUERIES = Map.of(
            "aggregation", "SELECT id, COUNT(*), MAX(note) FROM events GROUP BY id",
            "join", "SELECT b.serial, a.note FROM (SELECT id, note FROM events WHERE is_first) a"
                    + " JOIN (SELECT id, serial FROM events WHERE NOT is_first) b ON a.id = b.id");

    private static final DataType EVENT = DataTypes.ROW(DataTypes.FIELD("is_first", DataTypes.BOOLEAN()),
            DataTypes.FIELD("serial", DataTypes.BIGINT()), DataTypes.FIELD("id", DataTypes.BIGINT()),
            DataTypes.FIELD("note", DataTypes.STRING()));

    // The job runs in this JVM, with one subtask.
    private static volatile long startNanos;

    private LargeSql() {}

    private static RowData event(long serial, long keys, long timedFrom) {
        if (serial == timedFrom) {
            startNanos = System.nanoTime();
        }
        SplittableRandom random = new SplittableRandom(serial);
        byte[] note = new byte[serial < keys ? VALUE_BYTES : 0];
        for (int i = 0; i < note.length; i++) {
            note[i] = (byte) (' ' + random.nextInt(95));
        }
        return GenericRowData.of(serial < keys, serial, serial < keys ? serial : random.nextLong(keys),
                StringData.fromBytes(note));
    }

    /** As many random events as are timed warm the JVM first. The time runs until the job has ended. */
    static Nexmark.Result run(Rig rig, String query, long keys, long timed) throws Exception {
        Nexmark.reset();
        Configuration extra = new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofSeconds(10));
        extra.setString("table.exec.async-state.enabled", "true");
        extra.setString("restart-strategy.type", "none");
        StreamExecutionEnvironment env = rig.environment(extra);
        StreamTableEnvironment sql = StreamTableEnvironment.create(env,
                EnvironmentSettings.newInstance().withConfiguration(extra).build());
        DataGeneratorSource<RowData> source = new DataGeneratorSource<>(serial -> event(serial, keys, keys + timed),
                keys + 2 * timed, InternalTypeInfo.of(EVENT.getLogicalType()));
        sql.createTemporaryView("events", env.fromSource(source, WatermarkStrategy.noWatermarks(), "events"));
        sql.toChangelogStream(sql.sqlQuery(QUERIES.get(query))).map(Nexmark::digest, Types.INT)
                .sinkTo(new DiscardingSink<>());
        rig.awaitEnd(rig.submit(env));
        Nexmark.Result table = Nexmark.soFar();
        return new Nexmark.Result(timed * 1e9 / (System.nanoTime() - startNanos), table.rows(), table.digest());
    }
}
