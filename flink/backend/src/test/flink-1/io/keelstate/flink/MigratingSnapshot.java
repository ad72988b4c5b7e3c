package io.keelstate.flink;

import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.TypeSerializerSchemaCompatibility;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;

/** Asks for a migration if the serializers differ. It has only the method that Flink 2 has removed. */
interface MigratingSnapshot<T> extends TypeSerializerSnapshot<T> {
    @Override
    @SuppressWarnings("deprecation")
    default TypeSerializerSchemaCompatibility<T> resolveSchemaCompatibility(TypeSerializer<T> next) {
        return restoreSerializer().equals(next)
                ? TypeSerializerSchemaCompatibility.compatibleAsIs()
                : TypeSerializerSchemaCompatibility.compatibleAfterMigration();
    }
}
