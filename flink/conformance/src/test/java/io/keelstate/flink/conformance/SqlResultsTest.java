package io.keelstate.flink.conformance;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.CoreOptions;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.api.config.ExecutionConfigOptions;
import org.apache.flink.table.functions.ScalarFunction;
import org.apache.flink.test.junit5.MiniClusterExtension;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;
import org.apache.flink.util.CloseableIterator;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/**
 * Queries give RocksDB's rows while many of their reads miss the cache. Flink's suites have a few rows per query, and
 * seldom two keys waiting at once.
 */
@Tag("slow")
class SqlResultsTest {
    private static final Map<String, String> QUERIES = Map.of(
            "join with a unique key",
            "SELECT a.id, b.id AS other, a.n, b.total FROM (SELECT * FROM slow WHERE n > 0) a JOIN "
                    + "(SELECT id, SUM(n) AS total FROM b GROUP BY id) b ON a.id = b.id",
            "full join of updates",
            "SELECT k, a.id, c FROM (SELECT MOD(n, 70) AS k, MAX(id) AS id FROM a GROUP BY MOD(n, 70)) a "
                    + "FULL JOIN (SELECT id, COUNT(*) AS c FROM b GROUP BY id) b ON a.id = b.id",
            "left join with a condition", "SELECT a.n, b.n AS m FROM a LEFT JOIN b ON a.id = b.id AND a.n > 2 * b.n",
            "join of long rows", "SELECT a.n, b.n AS m, MD5(a.text || b.text) FROM a JOIN b ON a.id = b.id",
            "aggregation",
            "SELECT MOD(s, 90), SUM(c), SUM(s) FROM (SELECT id, COUNT(*) AS c, SUM(n) AS s FROM a GROUP BY id) "
                    + "GROUP BY MOD(s, 90)",
            "deduplication", "SELECT id, n FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY id ORDER BY ts DESC) AS r "
                    + "FROM a) WHERE r = 1",
            "top two", "SELECT id, n, r FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY id ORDER BY n DESC) AS r "
                    + "FROM a) WHERE r <= 2",
            "hopping windows", "SELECT id, window_start, SUM(n) FROM TABLE(HOP(TABLE a, DESCRIPTOR(ts), "
                    + "INTERVAL '0.1' SECOND, INTERVAL '0.2' SECOND)) GROUP BY id, window_start, window_end");

    private static final Set<String> WAIT_FOR_EACH_MISS = Set.of("top two", "hopping windows");
    private static volatile boolean sawLateAnswer;

    /** It is chained behind the query's last operator, so its stack shows whether that has had a late answer. */
    public static final class Probe extends ScalarFunction {
        private static final long serialVersionUID = 1L;

        public int eval() {
            sawLateAnswer |= StackWalker.getInstance()
                    .walk(stack -> stack.anyMatch(frame -> frame.getMethodName().equals("loaded")));
            return 0;
        }

        @Override
        public boolean isDeterministic() {
            return false;
        }
    }

    @RegisterExtension
    static final MiniClusterExtension FLINK = new MiniClusterExtension();

    static Stream<Arguments> queries() {
        return Stream.concat(QUERIES.keySet().stream().sorted().map(name -> Arguments.of(name, true)),
                Stream.of(Arguments.of("join of long rows", false)));
    }

    @ParameterizedTest(name = "{0}, async: {1}")
    @MethodSource("queries")
    void rowsAreThoseOfRocksDb(String name, boolean async) throws Exception {
        Map<String, Integer> expected = rowsOn(Backend.ROCKSDB, QUERIES.get(name), async);
        assertThat(expected).isNotEmpty();
        sawLateAnswer = false;
        assertThat(rowsOn(Backend.CACHE_4_KB, QUERIES.get(name), async)).isEqualTo(expected);
        assertThat(sawLateAnswer).as("late answers").isEqualTo(async && !WAIT_FOR_EACH_MISS.contains(name));
        if (!Boolean.getBoolean("short") || name.equals("join of long rows")) {
            assertThat(rowsOn(Backend.CACHE_16_MB, QUERIES.get(name), async)).isEqualTo(expected);
        }
    }

    /** The table that the query's changes add up to. Watermarks are rare, since each waits for all records. */
    @SuppressWarnings("try")
    private static Map<String, Integer> rowsOn(Backend backend, String query, boolean async) throws Exception {
        Substitute.use(backend, backend);
        Substitute.takeUsed();
        TableEnvironment tables = TableEnvironment.create(new Configuration().set(CoreOptions.DEFAULT_PARALLELISM, 1)
                .set(ExecutionConfigOptions.TABLE_EXEC_ASYNC_STATE_ENABLED, async));
        for (String table : List.of("a", "b", "slow")) { // the rows of slow above 0 arrive after those of b
            tables.executeSql("""
                    CREATE TABLE %s (n BIGINT, id AS MOD(n * 7, 100), ts AS TO_TIMESTAMP_LTZ(n, 3),
                        text AS REPEAT('x', IF(MOD(n, 50) = 3, 40000, 1)) || CAST(n AS STRING), WATERMARK FOR ts AS ts)
                    WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence', 'fields.n.start' = '%d',
                        'fields.n.end' = '%d')""".formatted(table, table.equals("slow") ? -20_000 : 1,
                    table.equals("b") ? 120 : 350));
        }
        tables.createTemporarySystemFunction("probe", Probe.class);
        Map<String, Integer> rows = new TreeMap<>();
        try (CloseableIterator<Row> changes = tables.executeSql("SELECT *, probe() FROM (" + query + ")").collect()) {
            changes.forEachRemaining(row -> {
                int count = row.getKind() == RowKind.INSERT || row.getKind() == RowKind.UPDATE_AFTER ? 1 : -1;
                row.setKind(RowKind.INSERT);
                rows.merge(row.toString(), count, (a, b) -> a + b == 0 ? null : a + b);
            });
        }
        assertThat(Substitute.takeUsed()).containsExactly(backend);
        return rows;
    }
}
