package io.keelstate.flink.internal.disk;

import java.util.ArrayDeque;
import java.util.Queue;
import javax.annotation.concurrent.GuardedBy;

/** Bounds the pages that all tasks of a TaskManager copy at once, since they all restore at once. They take turns. */
final class Pace {
    static final Pace PROCESS = new Pace(Math.max(4, Runtime.getRuntime().availableProcessors() / 2));

    @GuardedBy("this")
    private final Queue<Member> waiting = new ArrayDeque<>();
    @GuardedBy("this")
    private int free;

    Pace(int turns) {
        free = turns;
    }

    /** @param granted is called for each turn, on any thread, and must not block */
    Member join(Runnable granted) {
        return new Member(granted);
    }

    @GuardedBy("this")
    private void grant() {
        while (free > 0 && !waiting.isEmpty()) {
            Member member = waiting.remove();
            free--;
            member.beginTurn();
        }
    }

    /** One task. */
    final class Member {
        private final Runnable granted;
        @GuardedBy("Pace.this")
        private int turns;

        private Member(Runnable granted) {
            this.granted = granted;
        }

        void ask() {
            synchronized (Pace.this) {
                waiting.add(this);
                grant();
            }
        }

        private void beginTurn() {
            synchronized (Pace.this) {
                turns++;
                granted.run();
            }
        }

        void endTurn() {
            synchronized (Pace.this) {
                turns--;
                free++;
                grant();
            }
        }

        /** Ends all its turns. No other call may follow. */
        void leave() {
            synchronized (Pace.this) {
                waiting.removeIf(member -> member == this);
                free += turns;
                turns = 0;
                grant();
            }
        }
    }
}
