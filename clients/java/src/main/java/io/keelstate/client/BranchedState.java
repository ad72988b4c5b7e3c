package io.keelstate.client;

import com.google.protobuf.ByteString;
import java.time.Instant;
import java.util.List;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass;
import keelstate.v1.StateOuterClass.ScanItem;
import keelstate.v1.StateOuterClass.ScanRequest;

/** A state in which each key and namespace is a {@link Partition}; see docs/branched-state.md. */
public final class BranchedState<K> {
    private final Keyspace<K> keyspace;
    private final int id;
    private final RowSize rowSize = new RowSize();

    BranchedState(Keyspace<K> keyspace, int id) {
        this.keyspace = keyspace;
        this.id = id;
    }

    /** Names a partition; nothing is sent. A null namespace is the void one, which differs from the empty one. */
    public Partition partition(K key, @Nullable byte[] namespace) {
        return new Partition(keyspace.engine, keyspace.cell(id, key, Cell.namespace(namespace)), rowSize);
    }

    /** Lists the branches and marks of all partitions. Each shard is seen at an instant of its own. */
    public CompletableFuture<List<Holder<K>>> holders() {
        return keyspace.engine.scan(ScanRequest.newBuilder().setState(id).setHolders(true).build(), OptionalInt.empty())
                .thenApply(items -> items.stream().map(this::holder).toList());
    }

    /** Lists the branches and marks of one key, in all its namespaces, from one instant. */
    public CompletableFuture<List<Holder<K>>> holders(K key) {
        return holders(key, ScanRequest.newBuilder());
    }

    /** Lists the branches and marks of one partition. A null namespace is the void one. */
    public CompletableFuture<List<Holder<K>>> holders(K key, @Nullable byte[] namespace) {
        ScanRequest.Builder request = ScanRequest.newBuilder().setFilterNamespace(true);
        if (namespace != null) {
            request.getNamespaceBuilder().setValue(ByteString.copyFrom(namespace));
        }
        return holders(key, request);
    }

    private CompletableFuture<List<Holder<K>>> holders(K key, ScanRequest.Builder filter) {
        return Values.deferring(() -> {
            Cell cell = keyspace.cell(id, key, null);
            ScanRequest request = filter.setState(id).setHolders(true).build();
            return keyspace.engine.scan(request, OptionalInt.of(cell.hash())).thenApply(items -> items.stream()
                    .filter(item -> item.getKey().equals(cell.key())).map(this::holder).toList());
        });
    }

    private Holder<K> holder(ScanItem item) {
        StateOuterClass.Holder wire = item.getHolder();
        byte[] namespace = item.hasNamespace() ? item.getNamespace().getValue().toByteArray() : null;
        return new Holder<>(Values.decode(keyspace.keys, item.getKey()), namespace, wire.getId(), wire.getMark(), wire.getLabel(),
                Instant.ofEpochMilli(wire.getCreatedMs()), wire.getWrites());
    }
}
