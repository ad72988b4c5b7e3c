package io.keelstate.chaos;

import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.TreeMap;
import java.util.stream.LongStream;
import javax.annotation.Nullable;

/**
 * One record, and what it must find in the state of its key. Nothing here depends on a seed, so any run can continue
 * the state of another.
 *
 * @param round how many records the key has had before
 */
record Visit(int key, long round) {
    /** Each has one record in a cycle, and has left the cache by the next. */
    static final int COLD_KEYS = 768;
    /** They share every fourth record, and so change several times between two checkpoints. */
    static final int HOT_KEYS = 8;
    static final int KEYS = COLD_KEYS + HOT_KEYS;
    static final int CYCLE = COLD_KEYS / 3 * 4;
    /** The records between two watermarks. A record's position is its event time. */
    static final int TICK = 64;
    static final int ROUNDS_PER_CLEAR = 12;

    static Visit at(long position) {
        long hot = position / 4;
        return position % 4 == 3 ? new Visit(COLD_KEYS + (int) (hot % HOT_KEYS), hot / HOT_KEYS)
                : new Visit((int) ((position - hot) % COLD_KEYS), position / CYCLE);
    }

    /** Returns the only visit that can have set a timer for this time. */
    static Visit ofTimer(int key, long time) {
        return new Visit(key, (time - CYCLE / 2) / CYCLE);
    }

    Visit next() {
        return new Visit(key, round + 1);
    }

    boolean hasTimers() {
        return key < COLD_KEYS;
    }

    /** The timer is due halfway to the key's next record, together with those of its neighbours. */
    long timer() {
        return round * CYCLE + (key + key / 3) / TICK * TICK + CYCLE / 2;
    }

    /** The previous visit sets this timer, and this one deletes it before it is due. */
    long deletedTimer() {
        return timer() + 1;
    }

    /** The rounds that have written since the last clear. Keys take turns, so the size of the state is constant. */
    private LongStream written() {
        return LongStream.range(Math.max(0, round - (round + key) % ROUNDS_PER_CLEAR), round);
    }

    boolean findsNothing() {
        return written().findAny().isEmpty();
    }

    @Nullable
    String value() {
        return findsNothing() ? null : text("value", round - 1, 200);
    }

    /** The map is a window that moves by one entry a round. A few maps take an iterator more than one page. */
    long oldestEntry() {
        return round - (key % 256 == 100 ? 150 : 15);
    }

    String entry(long of) {
        return text("entry", of, 400);
    }

    Map<Long, String> map() {
        Map<Long, String> map = new TreeMap<>();
        if (!findsNothing()) {
            LongStream.range(oldestEntry(), round).forEach(of -> map.put(of, entry(of)));
        }
        return map;
    }

    String element(long of) {
        return text("element", of, 100);
    }

    List<String> list() {
        return written().mapToObj(this::element).toList();
    }

    long number(long of) {
        return of * KEYS + key + 1;
    }

    @Nullable
    Long sum() {
        return findsNothing() ? null : written().map(this::number).sum();
    }

    @Nullable
    Long digest() {
        return findsNothing() ? null : written().map(this::number).reduce(0, Visit::fold);
    }

    /** Unlike a sum, it depends on the order. */
    static long fold(long digest, long number) {
        return 31 * digest + number;
    }

    /** It says whose it is, and ends with letters that compress badly. */
    private String text(String kind, long of, int maxLetters) {
        SplittableRandom random = new SplittableRandom(fold(number(of), maxLetters));
        StringBuilder text = new StringBuilder(kind).append(' ').append(key).append('/').append(of).append(' ');
        for (int left = random.nextInt(maxLetters); left > 0; left--) {
            text.append((char) ('a' + random.nextInt(26)));
        }
        return text.toString();
    }
}
