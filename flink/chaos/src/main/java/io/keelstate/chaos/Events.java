package io.keelstate.chaos;

import java.util.Map;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.node.ObjectNode;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Tells the harness what happens, in the file that chaos-log4j.properties names. No restart takes an event back. */
final class Events {
    static final ObjectMapper JSON = new ObjectMapper();
    private static final Logger LOG = LoggerFactory.getLogger(Events.class);

    private Events() {}

    static void report(String kind, Map<String, ?> fields) {
        LOG.info("{}", JSON.<ObjectNode>valueToTree(fields).put("kind", kind));
    }
}
