package io.keelstate.flink.bench;

import java.time.Duration;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.Schema;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.runtime.typeutils.InternalTypeInfo;
import org.apache.flink.table.types.DataType;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;

/** Four of Nexmark's queries in Flink SQL, over generated auctions and bids. Event time advances by 1 ms per 10 events. */
final class Nexmark {
    private static final String BIDS_IN_TIME = " FROM auction a JOIN bid b ON a.id = b.auction AND b.ts BETWEEN a.ts AND a.expires";
    private static final String BID_COUNTS = "(SELECT auction, COUNT(*) AS bids, window_start AS since, window_end AS till"
            + " FROM TABLE(HOP(TABLE timed_bid, DESCRIPTOR(ts), INTERVAL '2' SECOND, INTERVAL '10' SECOND))"
            + " GROUP BY auction, window_start, window_end)";

    static final Map<String, String> QUERIES = Map.of(
            // The average closing price of each category.
            "q4", "SELECT category, AVG(closing) FROM (SELECT a.category, MAX(b.price) AS closing" + BIDS_IN_TIME
                    + " GROUP BY a.id, a.category) GROUP BY category",
            // The auctions with the most bids in each sliding window.
            "q5", "SELECT c.auction, c.bids, c.till FROM " + BID_COUNTS + " c JOIN (SELECT MAX(bids) AS most, since, till FROM " + BID_COUNTS
                    + " GROUP BY since, till) m ON c.since = m.since AND c.till = m.till AND c.bids >= m.most",
            // The winning bid of each auction.
            "q9", "SELECT id, seller, about, bidder, price, note FROM (SELECT a.id, a.seller, a.about, b.bidder, b.price, b.note,"
                    + " ROW_NUMBER() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.serial) AS place" + BIDS_IN_TIME + ") WHERE place = 1",
            // The bids of each bidder's sessions.
            "q11", "SELECT bidder, COUNT(*), SESSION_START(ts, INTERVAL '10' SECOND), SESSION_END(ts, INTERVAL '10' SECOND)"
                    + " FROM timed_bid GROUP BY bidder, SESSION(ts, INTERVAL '10' SECOND)");

    private static final DataType EVENT = DataTypes.ROW(DataTypes.FIELD("is_bid", DataTypes.BOOLEAN()), DataTypes.FIELD("serial", DataTypes.BIGINT()),
            DataTypes.FIELD("auction", DataTypes.BIGINT()), DataTypes.FIELD("person", DataTypes.BIGINT()),
            DataTypes.FIELD("amount", DataTypes.BIGINT()), DataTypes.FIELD("ts", DataTypes.TIMESTAMP(3)),
            DataTypes.FIELD("expires", DataTypes.TIMESTAMP(3)), DataTypes.FIELD("note", DataTypes.STRING()));
    /** Nexmark has 3 auctions to 46 bids. */
    static final int EVENTS_PER_AUCTION = 16;

    // The job runs in this JVM, with one subtask.
    private static volatile long startNanos;
    private static volatile long digest;
    private static volatile long rows;
    /** The hash of the newest row, by its first column. That is the key of the queries that update rows. */
    private static final Map<Object, Long> LATEST = new ConcurrentHashMap<>();

    /** The digest is of the final table, whatever the order of the changes. */
    record Result(double eventsPerSecond, long rows, long digest) {}

    private Nexmark() {}

    /** Half of the bids go to a hot auction and three quarters come from a hot bidder, as in Nexmark. */
    private static RowData event(long serial, long timedFrom) {
        if (serial == timedFrom) {
            startNanos = System.nanoTime();
        }
        SplittableRandom random = new SplittableRandom(serial);
        long newest = serial / EVENTS_PER_AUCTION;
        long people = serial / 50;
        long time = serial / 10;
        boolean bid = serial % EVENTS_PER_AUCTION != 0;
        long auction = !bid ? newest : random.nextBoolean() ? newest / 100 * 100 : Math.max(0, newest - random.nextInt(100));
        long person = random.nextInt(4) > 0 ? people / 100 * 100 : Math.max(0, people - random.nextInt(1000));
        byte[] note = new byte[bid ? 60 : 400];
        for (int i = 0; i < note.length; i += 4) {
            int letters = random.nextInt();
            for (int j = 0; j < 4; j++) {
                note[i + j] = (byte) ('a' + (letters >>> 8 * j & 15));
            }
        }
        return GenericRowData.of(bid, serial, auction, person, bid ? 100 + random.nextLong(1_000_000) : random.nextLong(5),
                TimestampData.fromEpochMillis(time), TimestampData.fromEpochMillis(time + 1 + random.nextInt(330)), StringData.fromBytes(note));
    }

    static int digest(Row row) {
        long hash = 0;
        for (int i = 0; i < row.getArity(); i++) {
            hash = (hash + row.getField(i).hashCode()) * 0x9E3779B97F4A7C15L;
            hash ^= hash >>> 31;
        }
        int sign = row.getKind() == RowKind.INSERT || row.getKind() == RowKind.UPDATE_AFTER ? 1 : -1;
        // Flink sends no retraction before it replaces Q9's winning bid, and timing decides how many bids lead for a while.
        Long replaced = sign > 0 ? LATEST.put(row.getField(0), hash) : LATEST.remove(row.getField(0));
        if (row.getKind() == RowKind.UPDATE_AFTER && replaced != null) {
            digest -= replaced;
            rows--;
        }
        digest += sign * hash;
        rows += sign;
        return sign;
    }

    /** The first half of the events warms the JVM. The time runs from there until the job has ended, after its last checkpoint. */
    static Result run(Rig rig, String query, long events, boolean async) throws Exception {
        reset();
        Configuration extra = new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofSeconds(10));
        rig.awaitEnd(submit(rig, query, events, async, extra, RateLimiterStrategy.noOp()));
        return new Result((events - events / 2) * 1e9 / (System.nanoTime() - startNanos), rows, digest);
    }

    static void reset() {
        digest = 0;
        rows = 0;
        LATEST.clear();
    }

    /** What the jobs since the last reset have given. */
    static Result soFar() {
        return new Result(0, rows, digest);
    }

    static JobID submit(Rig rig, String query, long events, boolean async, Configuration extra, RateLimiterStrategy<?> pace) throws Exception {
        extra.setString("table.exec.async-state.enabled", String.valueOf(async));
        extra.setString("restart-strategy.type", "none");
        StreamExecutionEnvironment env = rig.environment(extra);
        StreamTableEnvironment sql = StreamTableEnvironment.create(env, EnvironmentSettings.newInstance().withConfiguration(extra).build());
        DataGeneratorSource<RowData> source = new DataGeneratorSource<>(serial -> event(serial, events / 2), events, pace,
                InternalTypeInfo.of(EVENT.getLogicalType()));
        sql.createTemporaryView("events", env.fromSource(source, WatermarkStrategy.noWatermarks(), "events"),
                Schema.newBuilder().watermark("ts", "ts - INTERVAL '4' SECOND").build());
        sql.executeSql("CREATE TEMPORARY VIEW timed_bid AS SELECT auction, person AS bidder, ts FROM events WHERE is_bid");
        sql.executeSql("CREATE TEMPORARY VIEW bid AS SELECT serial, auction, person AS bidder, amount AS price, note,"
                + " CAST(ts AS TIMESTAMP(3)) AS ts FROM events WHERE is_bid");
        sql.executeSql("CREATE TEMPORARY VIEW auction AS SELECT auction AS id, person AS seller, amount AS category, note AS about, expires,"
                + " CAST(ts AS TIMESTAMP(3)) AS ts FROM events WHERE NOT is_bid");
        sql.toChangelogStream(sql.sqlQuery(QUERIES.get(query))).map(Nexmark::digest, Types.INT).sinkTo(new DiscardingSink<>());
        return rig.submit(env);
    }
}
