package io.keelstate.flink.internal.state;

import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.ListSerializer;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;

/** How a state is laid out in rows. */
public enum Kind {
    /** One row per cell: value, reducing and aggregating state. */
    VALUE,
    /** Segments, whose suffix is their number. */
    LIST,
    /** One row per entry, whose suffix is the user key. Its value starts with a byte that says whether it is null. */
    MAP,
    /** One empty row per timer, in a single empty cell. The suffix is the timer. */
    TIMERS;

    /** The serializer of a value, of a list's elements, or of a map's values. */
    @SuppressWarnings("unchecked")
    public TypeSerializer<Object> elementsOf(TypeSerializer<?> state) {
        return (TypeSerializer<Object>) (this == LIST ? ((ListSerializer<?>) state).getElementSerializer()
                : this == MAP ? ((MapSerializer<?, ?>) state).getValueSerializer() : state);
    }

    public static Kind of(StateMetaInfoSnapshot meta) {
        if (meta.getBackendStateType() == StateMetaInfoSnapshot.BackendStateType.PRIORITY_QUEUE) {
            return TIMERS;
        }
        return ofType(meta.getOption(StateMetaInfoSnapshot.CommonOptionsKeys.KEYED_STATE_TYPE));
    }

    static Kind ofType(String type) {
        return type.equals("LIST") ? LIST : type.equals("MAP") ? MAP : VALUE;
    }
}
