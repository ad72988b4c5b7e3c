package io.keelstate.flink.internal.cluster;

import java.util.UUID;

/** The ids and labels of branches and marks. The cluster finds its jobs by these labels. */
public final class Labels {
    /** Ends the label of a task's notices, so that the cluster raises no alert for the lack of points. */
    public static final String WITHOUT_POINTS = ", without resume points";
    /** Keeps a label within the cluster's limit at four bytes per character. */
    private static final int NAME_CHARACTERS = 64;
    private static final int GRAPH_CHARACTERS = 16;

    private Labels() {}

    /** Checkpoint ids repeat across jobs and JobManager failovers, so they are only labels. */
    public static String newId() {
        return UUID.randomUUID().toString().replace("-", "");
    }

    /**
     * Returns the beginning of the ids of a task's marks. It is that of the attempt's id, which names one execution
     * graph, and so one checkpoint coordinator.
     */
    public static String graphOf(String attemptOrMark) {
        return attemptOrMark.substring(0, Math.min(GRAPH_CHARACTERS, attemptOrMark.length()));
    }

    static String newMarkId(String graph) {
        return graph + newId().substring(graph.length());
    }

    public static String ofCheckpoint(long checkpoint) {
        return "checkpoint " + checkpoint;
    }

    public static String ofJob(String name, String id) {
        return "job " + shortened(name) + " " + id;
    }

    public static String shortened(String name) {
        return shortened(name, NAME_CHARACTERS);
    }

    public static String shortened(String name, int characters) {
        return name.codePoints().limit(characters)
                .collect(StringBuilder::new, StringBuilder::appendCodePoint, StringBuilder::append).toString();
    }
}
