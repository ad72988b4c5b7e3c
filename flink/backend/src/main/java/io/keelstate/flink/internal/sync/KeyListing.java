package io.keelstate.flink.internal.sync;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.RowIterator;
import io.keelstate.flink.internal.state.Table;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.java.tuple.Tuple2;

/** Lists the keys of states. The job may change the state while it goes through them. */
final class KeyListing<K> {
    private final KeyedBackend<K> backend;
    private final Cells<K> cells;

    KeyListing(KeyedBackend<K> backend) {
        this.backend = backend;
        cells = new Cells<>(backend.getKeySerializer(), backend.getNumberOfKeyGroups());
    }

    /** A key is listed with the first of the states that has it. */
    <N> Stream<K> keys(List<String> names, N namespace) {
        List<Table> tables = names.stream().distinct().map(this::find).filter(Objects::nonNull).toList();
        List<TypeSerializer<N>> namespaces = tables.stream().map(this::<N>namespacesOf).toList();
        Stream<K> keys = Stream.empty();
        for (int i = 0; i < tables.size(); i++) {
            int index = i;
            keys = Stream.concat(keys, cellsOf(tables.get(i)).flatMap(row -> {
                K key = cells.parse(row.key(), namespaces.get(index)).f0;
                cells.select(key);
                boolean wanted = Arrays.equals(row.key(), cells.cell(tables.get(index), namespace, namespaces.get(index)));
                for (int earlier = 0; earlier < index && wanted; earlier++) {
                    byte[] cell = cells.cell(tables.get(earlier), namespace, namespaces.get(earlier));
                    wanted = backend.store.cache().page(Op.pageOfCell(cells.group(), cell, RowKeys.prefixEnd(cell), 1))
                            .rows().isEmpty();
                }
                return wanted ? Stream.of(key) : Stream.empty();
            }));
        }
        return keys;
    }

    <N> Stream<Tuple2<K, N>> keysAndNamespaces(String name) {
        Table table = find(name);
        if (table == null) {
            return Stream.empty();
        }
        TypeSerializer<N> namespaces = namespacesOf(table);
        return cellsOf(table).map(row -> cells.parse(row.key(), namespaces));
    }

    int count() {
        return backend.store.tables().all().stream().filter(table -> table.kind() != Kind.TIMERS)
                .mapToInt(table -> (int) cellsOf(table).count()).sum();
    }

    @Nullable
    private Table find(String name) {
        Table table = backend.store.tables().find(name);
        return table == null || table.kind() == Kind.TIMERS ? null : table;
    }

    private <N> TypeSerializer<N> namespacesOf(Table table) {
        try {
            return backend.store.tables().namespaceSerializer(table);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** One row without a value per cell, over all key groups. */
    private Stream<Row> cellsOf(Table table) {
        int[] group = {backend.getKeyGroupRange().getStartKeyGroup()};
        byte[] end = RowKeys.prefixEnd(table.prefix());
        return new RowIterator(table.prefix(), from -> {
            Page page = backend.store.cache().page(Op.page(group[0], from, end, RowIterator.PAGE_ROWS));
            List<Row> found = new ArrayList<>();
            byte[] last = null;
            for (Row row : page.rows()) {
                if (last == null || !RowKeys.startsWith(row.key(), last)) {
                    last = RowKeys.cellOf(row.key());
                    found.add(new Row(last, null));
                }
            }
            if (page.next() != null && RowKeys.compare(RowKeys.prefixEnd(requireNonNull(last)), end) < 0) {
                return new Page(found, RowKeys.prefixEnd(last));
            }
            return new Page(found, backend.getKeyGroupRange().contains(++group[0]) ? table.prefix() : null);
        }).stream();
    }
}
