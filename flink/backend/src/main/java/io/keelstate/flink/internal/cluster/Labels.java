package io.keelstate.flink.internal.cluster;

import java.util.UUID;

/** The ids and labels of branches and marks. The cluster finds its jobs by these labels. */
public final class Labels {
    /** Ends the label of a task's notices, so that the cluster raises no alert for the lack of points. */
    public static final String WITHOUT_POINTS = ", without resume points";
    /** Keeps a label within the cluster's limit at four bytes per character. */
    private static final int NAME_CHARACTERS = 64;

    private Labels() {}

    /** Checkpoint ids repeat across jobs and JobManager failovers, so they are only labels. */
    public static String newId() {
        return UUID.randomUUID().toString().replace("-", "");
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
