package io.keelstate.flink.internal.disk;

/** What the gauge diskStatus shows. The numbers are published in docs/flink.md. */
public enum Status {
    NOT_NEEDED(0),
    IN_USE(1),
    SWITCHED_OFF(2),
    NO_DIRECTORY(3),
    READ_ONLY(4),
    FULL(5),
    NO_MANAGED_MEMORY(6),
    NO_LIBRARY(7),
    DAMAGED(8);

    public final int code;

    Status(int code) {
        this.code = code;
    }
}
