package io.keelstate.flink.internal.sync;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.cache.Range;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.state.Codec;
import io.keelstate.flink.internal.state.RowIterator;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.util.AbstractMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.queryablestate.client.state.serialization.KvStateSerializer;
import org.apache.flink.runtime.state.internal.InternalMapState;

/** Its iterators read as far ahead as RocksDB's, so they see the same changes during an iteration. */
public final class KeyedMap<K, N, U, V> extends KeyedState<K, N, Map<U, V>> implements InternalMapState<K, N, U, V> {
    private final Codec<U> keys;
    private final Codec<V> values;

    KeyedMap(KeyedBackend<K> backend, Tables.Registered<N, Map<U, V>> state) {
        super(backend, state);
        MapSerializer<U, V> serializer = (MapSerializer<U, V>) state.values();
        keys = new Codec<>(serializer.getKeySerializer());
        values = new Codec<>(serializer.getValueSerializer());
    }

    private byte[] rowKey(U key) {
        return keys.writeAfter(cell(), key);
    }

    /** The row of an entry of the current key and namespace. */
    public Range rangeOf(U key) {
        Range map = range(1);
        return Range.ofKey(map.group(), keys.writeAfter(map.from(), key));
    }

    @Override
    @Nullable
    public V get(U key) {
        return values.readMapValue(cache.run(Op.get(group(), rowKey(key))));
    }

    @Override
    public boolean contains(U key) {
        return cache.run(Op.get(group(), rowKey(key))) != null;
    }

    @Override
    public void put(U key, @Nullable V value) {
        cache.run(Op.put(group(), rowKey(key), values.writeMapValue(value)));
    }

    @Override
    public void putAll(Map<U, V> map) {
        if (map != null) {
            map.forEach(this::put);
        }
    }

    @Override
    public void remove(U key) {
        cache.run(Op.put(group(), rowKey(key), null));
    }

    @Override
    public void clear() {
        cache.run(Op.clear(group(), cell()));
    }

    @Override
    public boolean isEmpty() {
        byte[] cell = cell();
        return cache.page(Op.pageOfCell(group(), cell, RowKeys.prefixEnd(cell), 1)).rows().isEmpty();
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

    public Iterable<StoredEntry<U, V>> storedEntries() {
        return view(entry -> entry);
    }

    /** It stays with the key and namespace that are current now. */
    private <T> Iterable<T> view(Function<StoredEntry<U, V>, T> part) {
        int group = group();
        byte[] cell = cell();
        return () -> new Iterator<>() {
            private final RowIterator rows = rows(group, cell, KeyedMap.this::run);
            @Nullable
            private Entry current;

            @Override
            public boolean hasNext() {
                return rows.hasNext();
            }

            @Override
            public T next() {
                current = new Entry(group, cell.length, rows.next());
                return part.apply(current);
            }

            @Override
            public void remove() {
                if (current == null) {
                    throw new IllegalStateException("Call next before each remove.");
                }
                current.remove();
            }
        };
    }

    private static RowIterator rows(int group, byte[] cell, Function<Op<Page>, Page> runner) {
        byte[] end = RowKeys.prefixEnd(cell);
        return new RowIterator(cell, from -> runner.apply(Op.fullPageOfCell(group, from, end, RowIterator.PAGE_ROWS)));
    }

    @Override
    @Nullable
    byte[] serialized(int group, byte[] cell, TypeSerializer<Map<U, V>> own) throws IOException {
        MapSerializer<U, V> serializer = (MapSerializer<U, V>) own;
        Codec<U> ownKeys = new Codec<>(serializer.getKeySerializer());
        Codec<V> ownValues = new Codec<>(serializer.getValueSerializer());
        List<Map.Entry<U, V>> entries = rows(group, cell, cache::page).stream().<Map.Entry<U, V>>map(
                row -> new AbstractMap.SimpleEntry<>(ownKeys.read(row.key(), cell.length), ownValues.readMapValue(row.value()))).toList();
        return entries.isEmpty() ? null : KvStateSerializer.serializeMap(entries, serializer.getKeySerializer(), serializer.getValueSerializer());
    }

    /** Deserializes only what the job asks for. */
    private final class Entry implements StoredEntry<U, V> {
        private final int group;
        private final int cellLength;
        private final byte[] rowKey;
        /** Null once the entry is removed. */
        @Nullable
        private byte[] stored;
        @Nullable
        private U key;
        @Nullable
        private V value;

        Entry(int group, int cellLength, Row row) {
            this.group = group;
            this.cellLength = cellLength;
            rowKey = row.key();
            stored = row.value();
        }

        private void store(@Nullable byte[] bytes) {
            run(Op.put(group, rowKey, bytes));
            stored = bytes;
            value = null;
        }

        @Override
        public void remove() {
            if (stored == null) {
                throw new IllegalStateException("Call next before each remove.");
            }
            store(null);
        }

        @Override
        public void replaceIfUnchanged(@Nullable V next) {
            run(Op.swap(group, rowKey, stored, next == null ? null : values.writeMapValue(next)));
        }

        @Override
        @Nullable
        public U getKey() {
            key = key != null ? key : keys.read(rowKey, cellLength);
            return key;
        }

        @Override
        @Nullable
        public V getValue() {
            value = value != null ? value : values.readMapValue(stored);
            return value;
        }

        @Override
        @Nullable
        public V setValue(V next) {
            if (stored == null) {
                throw new IllegalStateException("The entry has been removed.");
            }
            V old = getValue();
            store(values.writeMapValue(next));
            value = next;
            return old;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Map.Entry<?, ?> e && Objects.equals(getKey(), e.getKey()) && Objects.equals(getValue(), e.getValue());
        }

        @Override
        public int hashCode() {
            return Objects.hashCode(getKey()) ^ Objects.hashCode(getValue());
        }

        @Override
        public String toString() {
            return getKey() + "=" + getValue();
        }
    }
}
