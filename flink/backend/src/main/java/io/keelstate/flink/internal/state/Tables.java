package io.keelstate.flink.internal.state;

import io.keelstate.flink.internal.cache.Cache;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.TypeSerializerSchemaCompatibility;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.RegisteredKeyValueStateBackendMetaInfo;
import org.apache.flink.runtime.state.RegisteredPriorityQueueStateBackendMetaInfo;
import org.apache.flink.runtime.state.StateSnapshotTransformer.StateSnapshotTransformFactory;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;
import org.apache.flink.util.StateMigrationException;
import org.apache.flink.util.function.SupplierWithException;

/** The states of one subtask, and their serializers. The task's thread owns it. */
public final class Tables {
    private final Map<String, Table> byName = new LinkedHashMap<>();
    private final Cache cache;
    private final BitSet allGroups;
    private final ClassLoader classLoader;
    private final TtlTimeProvider clock;

    /** A state and the serializers to use for it, which may be reconfigured copies of the job's. */
    public record Registered<N, V>(Table table, @Nullable TypeSerializer<N> namespaces, TypeSerializer<V> values) {}

    /** What has written a state in some key groups. Flink's compatibility check changes it, so each use gets a copy. */
    private record Writer(SupplierWithException<StateMetaInfoSnapshot, IOException> meta, BitSet groups) {}

    public Tables(Cache cache, KeyGroupRange range, ClassLoader classLoader, TtlTimeProvider clock) {
        this.cache = cache;
        this.classLoader = classLoader;
        this.clock = clock;
        allGroups = groupsOf(range);
    }

    public static BitSet groupsOf(KeyGroupRange range) {
        BitSet groups = new BitSet();
        range.forEach(groups::set);
        return groups;
    }

    public Collection<Table> all() {
        return byName.values();
    }

    /** Returns null if there is no such state. */
    @Nullable
    public Table find(String name) {
        return byName.get(name);
    }

    private Table table(String name, Kind kind) throws StateMigrationException {
        Table table = byName.get(name);
        if (table == null) {
            table = new Table(name, kind);
            for (Table other : all()) {
                if (Arrays.equals(other.prefix(), table.prefix())) {
                    throw new StateMigrationException("The names \"" + name + "\" and \"" + other.name() + "\" have the same hash. Rename one.");
                }
            }
            byName.put(name, table);
        }
        if ((table.kind() == Kind.TIMERS) != (kind == Kind.TIMERS)) {
            throw new StateMigrationException("\"" + name + "\" names both a state and timers. Rename the state.");
        }
        return table;
    }

    /** Takes in the part of a snapshot's schema that is in this subtask's range. */
    public void restore(Schema schema) throws StateMigrationException {
        BitSet own = (BitSet) schema.groups().clone();
        own.and(allGroups);
        if (!own.isEmpty()) {
            table(schema.name(), schema.kind()).restore(schema.in(own));
        }
    }

    public List<Schema> schemas() throws IOException {
        List<Schema> schemas = new ArrayList<>();
        for (Table table : all()) {
            schemas.addAll(table.schemas(allGroups));
        }
        return schemas;
    }

    /** A state is registered before the job uses it if Flink has replayed a changelog with its restored serializers. */
    private List<Writer> writersOf(Table table) {
        return table.registered != null ? List.of(new Writer(table.registered::snapshot, allGroups)) : table.restored
                .stream().map(schema -> new Writer(() -> schema.read(classLoader), schema.groups())).toList();
    }

    /** Checks the job's serializers against the restored ones, and rewrites the values that need it. */
    public <N, V> Registered<N, V> register(StateDescriptor<?, V> descriptor, TypeSerializer<N> namespaceSerializer,
            StateSnapshotTransformFactory<?> savepointTransform) throws IOException, StateMigrationException {
        Table table = table(descriptor.getName(), Kind.ofType(descriptor.getType().name()));
        TypeSerializer<N> namespaces = namespaceSerializer;
        TypeSerializer<V> values = descriptor.getSerializer();
        List<Writer> outdated = new ArrayList<>();
        List<Writer> writers = writersOf(table);
        for (Writer writer : writers) {
            // The first schema may reconfigure the serializers. Key groups that would need another configuration are rewritten.
            boolean first = writer == writers.get(0);
            RegisteredKeyValueStateBackendMetaInfo<N, V> meta =
                    new RegisteredKeyValueStateBackendMetaInfo<>(writer.meta.get());
            checkKind(meta, descriptor);
            TypeSerializerSchemaCompatibility<N> namespaceFit = meta.updateNamespaceSerializer(namespaces);
            if (namespaceFit.isIncompatible() || namespaceFit.isCompatibleAfterMigration()) {
                throw new StateMigrationException("The new namespace serializer (" + namespaces + ") of state \"" + table.name()
                        + "\" must be compatible with the restored one. Keep the old one, or rename the state.");
            }
            TypeSerializerSchemaCompatibility<V> valueFit = meta.updateStateSerializer(values);
            if (valueFit.isIncompatible()) {
                throw new StateMigrationException("The new state serializer (" + values + ") of state \"" + table.name()
                        + "\" must not be incompatible with the restored one. Keep the old type, or rename the state.");
            }
            if (first) {
                namespaces = meta.getNamespaceSerializer();
                values = meta.getStateSerializer();
            } else if (!namespaceFit.isCompatibleAsIs() && !meta.getNamespaceSerializer().equals(namespaces)) {
                throw new StateMigrationException("The subtasks of the checkpoint have different namespace serializers for state \""
                        + table.name() + "\". Restore it with its former parallelism.");
            }
            if (valueFit.isCompatibleAfterMigration() || !valueFit.isCompatibleAsIs() && !meta.getStateSerializer().equals(values)) {
                outdated.add(writer);
            }
        }
        for (Writer writer : outdated) {
            migrate(table, writer, values);
        }
        table.restored.clear();
        table.registered = new RegisteredKeyValueStateBackendMetaInfo<>(descriptor.getType(), table.name(), namespaces, values);
        table.savepointTransform = savepointTransform;
        return new Registered<>(table, namespaces, values);
    }

    private static void checkKind(RegisteredKeyValueStateBackendMetaInfo<?, ?> restored, StateDescriptor<?, ?> descriptor) {
        try {
            restored.checkStateMetaInfo(descriptor);
        } catch (IllegalStateException e) {
            throw new IllegalStateException("State \"" + descriptor.getName() + "\" was a " + restored.getStateType() + " state, and is now a "
                    + descriptor.getType() + " state. Keep the old kind, or rename the state.", e);
        }
    }

    private void migrate(Table table, Writer writer, TypeSerializer<?> to) throws IOException, StateMigrationException {
        TypeSerializer<?> from = Schema.valuesOf(writer.meta.get()).restoreSerializer();
        if (table.kind() == Kind.MAP
                && !readsAsIs(((MapSerializer<?, ?>) to).getKeySerializer(), Schema.mapKeysOf(writer.meta.get()))) {
            throw new StateMigrationException("The key serializer of map state \"" + table.name()
                    + "\" has changed, and only a map's values can be migrated. Keep the old key type, or rename the state.");
        }
        RowRewriter rewriter = RowRewriter.migrating(table.kind(), from, to, clock);
        for (int group : writer.groups.stream().toArray()) {
            rewriter.rewrite(cache, table, group);
        }
    }

    @SuppressWarnings("unchecked")
    private static <T> boolean readsAsIs(TypeSerializer<T> reader, TypeSerializerSnapshot<?> writer) {
        return reader.snapshotConfiguration().resolveSchemaCompatibility((TypeSerializerSnapshot<T>) writer)
                .isCompatibleAsIs();
    }

    public <T> Registered<Void, T> registerTimers(String name, TypeSerializer<T> serializer) throws IOException, StateMigrationException {
        Table table = table(name, Kind.TIMERS);
        TypeSerializer<T> timers = serializer;
        for (Writer writer : writersOf(table)) {
            RegisteredPriorityQueueStateBackendMetaInfo<T> meta =
                    new RegisteredPriorityQueueStateBackendMetaInfo<>(writer.meta.get());
            TypeSerializerSchemaCompatibility<T> fit = meta.updateElementSerializer(timers);
            if (fit.isIncompatible() || fit.isCompatibleAfterMigration()) {
                throw new StateMigrationException("The new priority queue serializer of \"" + name
                        + "\" must not be incompatible with the restored one. Keep the types of the key and the namespace.");
            }
            timers = meta.getElementSerializer();
        }
        table.restored.clear();
        table.registered = new RegisteredPriorityQueueStateBackendMetaInfo<>(name, timers);
        return new Registered<>(table, null, timers);
    }

    public SavedState saved(Table table) throws IOException {
        return SavedState.of(table, classLoader, clock);
    }

    @SuppressWarnings("unchecked")
    public <N> TypeSerializer<N> namespaceSerializer(Table table) throws IOException {
        return table.registered instanceof RegisteredKeyValueStateBackendMetaInfo<?, ?> meta ? (TypeSerializer<N>) meta.getNamespaceSerializer()
                : new RegisteredKeyValueStateBackendMetaInfo<N, Object>(table.restored.get(0).read(classLoader)).getNamespaceSerializer();
    }
}
