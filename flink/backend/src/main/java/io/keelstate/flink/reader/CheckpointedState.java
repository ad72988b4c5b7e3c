package io.keelstate.flink.reader;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.KeelException;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.snapshot.Manifest;
import io.keelstate.flink.internal.snapshot.StoredRows;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Objects;
import java.util.SortedSet;
import java.util.TreeSet;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.annotation.Nullable;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.util.ExceptionUtils;

/**
 * The keyed state of one operator at one checkpoint. It never changes, and one thread at a time may use it.
 *
 * <p>A value is what the state stores: the value, the reduced value or the accumulator, a {@code List}, or a {@code Map}. It may
 * have outlived its TTL, because a checkpoint does not record the length of that. Reads throw {@link CheckpointGoneException} once
 * Flink has discarded the checkpoint.
 */
public final class CheckpointedState implements AutoCloseable {
    /** What a state has for one key and namespace. */
    public record Entry<K, V>(K key, Object namespace, @Nullable V value) {}

    private final long id;
    private final Parts parts;
    private final Map<Schema, StoredState> states = new IdentityHashMap<>();
    @Nullable
    private final Cells<Object> cells;

    CheckpointedState(long id, Parts parts) throws IOException {
        this.id = id;
        this.parts = parts;
        cells = parts.manifests.isEmpty() ? null
                : new Cells<>(parts.manifests.get(0).keys(parts.classLoader).restoreSerializer(), parts.maxParallelism);
    }

    public long checkpointId() {
        return id;
    }

    public SortedSet<String> stateNames() {
        return parts.manifests.stream().flatMap(manifest -> manifest.schemas().stream()).filter(schema -> schema.kind() != Kind.TIMERS)
                .map(Schema::name).collect(Collectors.toCollection(TreeSet::new));
    }

    /** Keeps the state readable until {@link #close}, even if Flink discards the checkpoint. It needs the write role. */
    public CheckpointedState pin() {
        return reading(() -> {
            try {
                parts.pin("reader of checkpoint " + id);
                return this;
            } catch (RuntimeException e) {
                parts.unpin();
                throw e;
            }
        });
    }

    /** The value of a key outside any window, or null. */
    @Nullable
    public <V> V get(String state, Object key) {
        return get(state, key, VoidNamespace.INSTANCE);
    }

    /** The value of a key in a namespace, such as a window, or null. */
    @SuppressWarnings("unchecked")
    @Nullable
    public <V> V get(String state, Object key, Object namespace) {
        requireState(state);
        fitting("key", key, () -> {
            cells().select(key);
            return null;
        });
        StoredState stored = stored(state, cells().group());
        if (stored == null) {
            return null;
        }
        byte[] cell = fitting("namespace", namespace, () -> cells().cell(stored.table, namespace, stored.namespaces));
        StoredRows rows = rows(cells().group(), cell);
        return (V) reading(() -> rows.peek() == null ? null : stored.take(rows));
    }

    /** All keys and namespaces of a state, by key group. It reads them as the stream is consumed. */
    public <K, V> Stream<Entry<K, V>> entries(String state) {
        requireState(state);
        Supplier<Entry<K, V>> next = new Supplier<>() {
            private int group = -1;
            @Nullable
            private StoredState stored;
            @Nullable
            private StoredRows rows;

            @Override
            @SuppressWarnings("unchecked")
            @Nullable
            public Entry<K, V> get() {
                while (rows == null || rows.peek() == null) {
                    if (group + 1 == parts.maxParallelism) {
                        return null;
                    }
                    stored = stored(state, ++group);
                    rows = stored == null ? null : rows(group, stored.table.prefix());
                }
                Tuple2<Object, Object> cell = cells().parse(rows.nextKey(), requireNonNull(stored).namespaces);
                return new Entry<>((K) cell.f0, cell.f1, (V) stored.take(rows));
            }
        };
        return Stream.generate(() -> reading(next)).takeWhile(Objects::nonNull);
    }

    /** A checkpoint that has any state has them. */
    private Cells<Object> cells() {
        return requireNonNull(cells);
    }

    private void requireState(String name) {
        if (!stateNames().contains(name)) {
            throw new NoSuchElementException("Checkpoint " + id + " has no state \"" + name + "\". It has " + stateNames() + ".");
        }
    }

    private static <T> T fitting(String what, Object given, Supplier<T> serialize) {
        try {
            return serialize.get();
        } catch (ClassCastException e) {
            throw new IllegalArgumentException("A " + given.getClass().getName() + " is not the type of the state's " + what
                    + ". Call get(state, key), or get(state, key, window) for a window's state; entries(state) shows the types.", e);
        }
    }

    /** Returns null if the key group's subtask has not used the state. */
    @Nullable
    private StoredState stored(String name, int group) {
        Manifest manifest = parts.of(group);
        Schema schema = manifest == null ? null
                : manifest.schemas().stream().filter(s -> s.name().equals(name) && s.groups().get(group)).findAny().orElse(null);
        return schema == null ? null : states.computeIfAbsent(schema, s -> {
            try {
                return new StoredState(s, parts.classLoader);
            } catch (IOException | RuntimeException e) {
                throw new UncheckedIOException(new IOException("Could not restore the serializers of state \"" + name
                        + "\". Give the reader a class loader with the job's classes.", e));
            }
        });
    }

    private StoredRows rows(int group, byte[] prefix) {
        return new StoredRows(parts.rows(parts.of(group)), group, prefix, RowKeys.prefixEnd(prefix));
    }

    private <T> T reading(Supplier<T> read) {
        try {
            return read.get();
        } catch (StoreException e) {
            if (ExceptionUtils.findThrowable(e, KeelException.class).filter(cause -> cause.reason().equals("not_found")).isPresent()) {
                throw new CheckpointGoneException("Checkpoint " + id + " has been discarded.", e);
            }
            throw e;
        }
    }

    @Override
    public void close() {
        parts.unpin();
    }
}
