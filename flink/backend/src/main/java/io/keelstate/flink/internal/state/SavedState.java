package io.keelstate.flink.internal.state;

import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializerSchemaCompatibility;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.runtime.state.RegisteredKeyValueStateBackendMetaInfo;
import org.apache.flink.runtime.state.RegisteredStateMetaInfoBase;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;

/**
 * How a state goes into a savepoint.
 *
 * @param rewriter null if the rows are copied as they are
 */
public record SavedState(StateMetaInfoSnapshot description, @Nullable RowRewriter rewriter) {
    /** The rewriter has serializers of its own, since another thread runs it. */
    static SavedState of(Table table, ClassLoader classLoader, TtlTimeProvider clock) throws IOException {
        if (table.registered == null) {
            return ofUnused(table, classLoader, clock);
        }
        return new SavedState(table.registered.snapshot(),
                table.registered instanceof RegisteredKeyValueStateBackendMetaInfo<?, ?> meta
                        ? RowRewriter.transforming(table.kind(), meta.getStateSerializer().duplicate(),
                                table.savepointTransform) : null);
    }

    /**
     * Flink writes a savepoint's schemas itself, and gives each serializer's snapshot today's version. Where that
     * changes what the schema says, the values are converted to what it says then.
     */
    private static SavedState ofUnused(Table table, ClassLoader classLoader, TtlTimeProvider clock) throws IOException {
        Schema schema = table.restored.get(0);
        for (Schema other : table.restored.subList(1, table.restored.size())) {
            if (!readsAsIs(schema, other, classLoader) || !readsAsIs(other, schema, classLoader)) {
                throw new IOException("State \"" + table.name() + "\" was written with different serializers in the "
                        + "subtasks of the restored checkpoint, and a savepoint can name only one. Let the job use the "
                        + "state, which migrates it.");
            }
        }
        StateMetaInfoSnapshot stored = schema.read(classLoader);
        if (Arrays.equals(Schema.of(stored, schema.groups()).bytes(), schema.bytes())) {
            return new SavedState(stored, null);
        }
        StateMetaInfoSnapshot description = RegisteredStateMetaInfoBase.fromMetaInfoSnapshot(stored).snapshot();
        StateMetaInfoSnapshot saved = Schema.of(description, schema.groups()).read(classLoader);
        stored = schema.read(classLoader);
        List<TypeSerializerSnapshot<Object>> inKeys = Schema.partsOfKeys(stored);
        for (int i = 0; i < inKeys.size(); i++) {
            if (needsMigration(Schema.partsOfKeys(saved).get(i), inKeys.get(i))) {
                return new SavedState(description, RowRewriter.refusing("State \"" + table.name() + "\" has keys in "
                        + "an older format of their serializer, which a savepoint cannot describe. Use a retained "
                        + "checkpoint, or take the savepoint with the version of the job that wrote them."));
            }
        }
        TypeSerializerSnapshot<Object> from = Schema.valuesOf(stored);
        TypeSerializerSnapshot<Object> to = Schema.valuesOf(saved);
        return new SavedState(description, needsMigration(to, from)
                ? RowRewriter.migrating(table.kind(), from.restoreSerializer(), to.restoreSerializer(), clock) : null);
    }

    /** A serializer that only reads old data may have a snapshot that knows no other, and calls all incompatible. */
    private static boolean needsMigration(TypeSerializerSnapshot<Object> reader,
            TypeSerializerSnapshot<Object> writer) {
        TypeSerializerSchemaCompatibility<Object> fit = fit(reader, writer);
        return !fit.isCompatibleAsIs() && !fit.isIncompatible();
    }

    private static boolean readsAsIs(Schema reader, Schema writer, ClassLoader classLoader) throws IOException {
        return fit(Schema.valuesOf(reader.read(classLoader)), Schema.valuesOf(writer.read(classLoader)))
                .isCompatibleAsIs();
    }

    private static TypeSerializerSchemaCompatibility<Object> fit(TypeSerializerSnapshot<Object> reader,
            TypeSerializerSnapshot<Object> writer) {
        try {
            return reader.restoreSerializer().snapshotConfiguration().resolveSchemaCompatibility(writer);
        } catch (IllegalStateException e) { // the restored serializer of a POJO that has lost a field cannot say
            return TypeSerializerSchemaCompatibility.compatibleAfterMigration();
        }
    }
}
