package io.keelstate.flink.internal.disk;

import javax.annotation.Nullable;

/** Why a task has no disk tier, or not a whole one. The message names the cause and the remedy. */
final class Unusable extends Exception {
    private static final long serialVersionUID = 1L;

    final Status status;

    Unusable(Status status, String message, @Nullable Throwable cause) {
        super(message, cause);
        this.status = status;
    }
}
