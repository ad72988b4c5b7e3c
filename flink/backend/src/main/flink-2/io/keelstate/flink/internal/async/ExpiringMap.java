package io.keelstate.flink.internal.async;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.sync.KeyedMap;
import io.keelstate.flink.internal.sync.StoredEntry;
import java.util.AbstractMap;
import java.util.Iterator;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.function.Function;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.runtime.state.internal.InternalMapState;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;
import org.apache.flink.runtime.state.ttl.TtlUtils;
import org.apache.flink.runtime.state.ttl.TtlValue;

/**
 * A map with a TTL. Flink's own wrapper refuses null values and loses {@code setValue}, and both work with State V2 on
 * RocksDB. A null value has no timestamp in the stored format, so it does not expire.
 */
final class ExpiringMap<K, N, U, V> extends AsyncMap<K, N, U, V> {
    private final KeyedMap<K, N, U, TtlValue<V>> stored;
    private final StateTtlConfig ttl;
    private final TtlTimeProvider clock;

    ExpiringMap(InternalMapState<K, N, U, V> state, KeyedMap<K, N, U, TtlValue<V>> stored, Calls calls,
            MapSerializer<U, V> maps, StateTtlConfig ttl, TtlTimeProvider clock) {
        super(state, stored, calls, maps);
        this.stored = stored;
        this.ttl = ttl;
        this.clock = clock;
    }

    @Nullable
    private TtlValue<V> stamped(@Nullable V value) {
        return value == null ? null : TtlUtils.wrapWithTs(value, clock.currentTimestamp());
    }

    private boolean isExpired(@Nullable TtlValue<V> value) {
        return value != null && TtlUtils.expired(value, ttl.getTimeToLive().toMillis(), clock);
    }

    @Override
    public boolean contains(U key) {
        return stored.get(key) == null ? stored.contains(key) : super.contains(key);
    }

    @Override
    public void put(U key, @Nullable V value) {
        stored.put(key, stamped(value));
    }

    @Override
    public void putAll(@Nullable Map<U, V> map) {
        if (map != null) {
            map.forEach(this::put);
        }
    }

    @Override
    public boolean isEmpty() {
        return !iterator().hasNext();
    }

    @Override
    public Iterable<Map.Entry<U, V>> entries() {
        return view(entry -> entry);
    }

    @Override
    public Iterable<U> keys() {
        return view(Map.Entry::getKey);
    }

    @Override
    public Iterable<V> values() {
        return view(Map.Entry::getValue);
    }

    @Override
    public Iterator<Map.Entry<U, V>> iterator() {
        return entries().iterator();
    }

    private <T> Iterable<T> view(Function<Map.Entry<U, V>, T> part) {
        Iterable<StoredEntry<U, TtlValue<V>>> rows = stored.storedEntries();
        return () -> new Entries<>(rows.iterator(), part);
    }

    /** It looks one entry ahead, but refreshes an entry only when the job takes it. */
    private final class Entries<T> implements Iterator<T> {
        private final Iterator<StoredEntry<U, TtlValue<V>>> rows;
        private final Function<Map.Entry<U, V>, T> part;
        @Nullable
        private StoredEntry<U, TtlValue<V>> ahead;
        @Nullable
        private StoredEntry<U, TtlValue<V>> taken;

        Entries(Iterator<StoredEntry<U, TtlValue<V>>> rows, Function<Map.Entry<U, V>, T> part) {
            this.rows = rows;
            this.part = part;
        }

        @Override
        public boolean hasNext() {
            while (ahead == null && rows.hasNext()) {
                ahead = rows.next();
                if (isExpired(ahead.getValue())
                        && ttl.getStateVisibility() == StateTtlConfig.StateVisibility.NeverReturnExpired) {
                    ahead.replaceIfUnchanged(null);
                    ahead = null;
                }
            }
            return ahead != null;
        }

        @Override
        public T next() {
            if (!hasNext()) {
                throw new NoSuchElementException();
            }
            StoredEntry<U, TtlValue<V>> row = requireNonNull(ahead);
            taken = row;
            ahead = null;
            V value = row.getValue() == null ? null : row.getValue().getUserValue();
            if (isExpired(row.getValue())) {
                row.replaceIfUnchanged(null);
            } else if (value != null && ttl.getUpdateType() == StateTtlConfig.UpdateType.OnReadAndWrite) {
                row.replaceIfUnchanged(stamped(value));
            }
            return part.apply(new AbstractMap.SimpleEntry<>(row.getKey(), value) {
                private static final long serialVersionUID = 1L;

                @Override
                public V setValue(@Nullable V next) {
                    row.setValue(stamped(next));
                    return super.setValue(next);
                }
            });
        }

        @Override
        public void remove() {
            if (taken == null) {
                throw new IllegalStateException("Call next before each remove.");
            }
            taken.remove();
        }
    }
}
