package example.flights;

import java.nio.charset.StandardCharsets;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.ParameterTool;

/** Reads flights from a topic, and writes for each the summary of its origin so far to another, exactly once. */
public final class KafkaFlightsJob {
    private KafkaFlightsJob() {}

    public static void main(String[] args) throws Exception {
        ParameterTool options = ParameterTool.fromArgs(args);
        String brokers = options.get("brokers");
        String from = options.get("input");
        String to = options.get("output");
        String prefix = options.get("prefix", to);
        String naming = options.get("naming", "INCREMENTING");
        String sinkUid = options.get("sink-uid", "summaries");
        if (brokers == null || from == null || to == null || !options.getUnrequestedParameters().isEmpty()) {
            throw new IllegalArgumentException("Usage: flink run flights-kafka.jar --brokers HOST:PORT --input TOPIC "
                    + "--output TOPIC [--prefix TRANSACTIONAL_ID_PREFIX] [--naming INCREMENTING|POOLING] "
                    + "[--sink-uid UID]");
        }
        KafkaSource<String> input = KafkaSource.<String>builder()
                .setBootstrapServers(brokers).setTopics(from).setGroupId(to)
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .setProperty("isolation.level", "read_committed")
                .build();
        KafkaSink<String> output = KafkaSink.<String>builder()
                .setBootstrapServers(brokers)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic(to)
                        .setKeySerializationSchema(KafkaFlightsJob::origin)
                        .setValueSerializationSchema(new SimpleStringSchema()).build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(prefix)
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(naming))
                // The sink asks for an hour, and a broker allows 15 minutes unless it is told otherwise.
                .setProperty("transaction.timeout.ms", "900000")
                .build();

        StreamExecutionEnvironment env = StreamExecutionEnvironment.getExecutionEnvironment();
        env.fromSource(input, WatermarkStrategy.noWatermarks(), "flights").uid("flights")
                .map(Flight::parse)
                .keyBy(Flight::origin)
                .process(new Summarize()).uid("summarize")
                .sinkTo(output).uid(sinkUid);
        env.execute(to);
    }

    private static byte[] origin(String summary) {
        return summary.substring(0, summary.indexOf(',')).getBytes(StandardCharsets.UTF_8);
    }
}
