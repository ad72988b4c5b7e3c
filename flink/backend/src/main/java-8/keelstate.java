import io.keelstate.flink.KeelstateStateBackendFactory;

/** Flink takes a {@code state.backend.type} that it does not know for the name of a class. This class makes that name "keelstate". */
@SuppressWarnings("checkstyle:TypeName")
public final class keelstate extends KeelstateStateBackendFactory {}
