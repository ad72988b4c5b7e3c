package io.keelstate.client;

import io.keelstate.client.internal.Engine;
import io.keelstate.client.internal.Limits;
import io.keelstate.client.internal.Op;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass;
import keelstate.v1.StateOuterClass.BranchCall;
import keelstate.v1.StateOuterClass.BranchQuery;
import keelstate.v1.StateOuterClass.MapEntry;
import keelstate.v1.StateOuterClass.MutationOp;

/**
 * An ordered map of bytes with writable versions (branches) and read-only ones (marks). It is immutable and cheap to keep.
 *
 * <p>You choose the ids: 1 to 128 printable ASCII characters without spaces, never used twice in a partition.
 * A null label is the empty one. Bad arguments throw {@link KeelException}.
 */
public final class Partition {
    private static final int ID_LENGTH = 128;
    private static final int LABEL_BYTES = 1024;
    private static final int ROWS_PER_OP = Limits.ITEMS / 2;

    private final Engine engine;
    private final Cell cell;
    private final RowSize rowSize;

    Partition(Engine engine, Cell cell, RowSize rowSize) {
        this.engine = engine;
        this.cell = cell;
        this.rowSize = rowSize;
    }

    /** Creates a branch from a mark, or an empty one if that is null. The branch closes with the client's session. */
    public Mutation open(String branch, @Nullable String fromMark, @Nullable String label) {
        return cell.mutation(change(MutationOp.MUTATION_OP_BRANCH_OPEN,
                onBranch(branch).setMark(fromMark == null ? "" : id("mark", fromMark)).setLabel(label(label))));
    }

    /**
     * Puts and deletes any number of rows in order. The arrays are not copied: leave them alone.
     * More than 4 MiB or 50,000 rows take several requests, which succeed or fail separately.
     */
    public Mutation write(String branch, List<Row> rows) {
        List<Op> ops = new ArrayList<>(1);
        BranchCall.Builder call = onBranch(branch);
        StateOuterClass.Mutation.Builder change = change(MutationOp.MUTATION_OP_BRANCH_WRITE, call);
        long bytes = 0;
        for (Row row : Limits.present("rows", rows)) {
            MapEntry entry = entry(Limits.present("rows", row));
            if (bytes > 0 && (bytes + entry.getSerializedSize() > Limits.CUT_BYTES || change.getEntriesCount() == ROWS_PER_OP)) {
                ops.add(cell.op(change));
                change = change(MutationOp.MUTATION_OP_BRANCH_WRITE, call);
                bytes = 0;
            }
            change.addEntries(entry);
            bytes += entry.getSerializedSize() + 4;
        }
        ops.add(cell.op(change));
        return new Mutation(ops);
    }

    /**
     * Creates a mark of what a branch holds. It fails with {@code precondition_failed} unless exactly {@code writes}
     * rows were written to the branch since it was opened, so a mark never lacks a write that was refused.
     */
    public Mutation mark(String branch, String mark, @Nullable String label, long writes) {
        if (writes < 0) {
            throw Limits.invalid("writes", "it is " + writes + "; give the number of rows written since the branch was opened");
        }
        return cell.mutation(change(MutationOp.MUTATION_OP_BRANCH_MARK,
                onBranch(branch).setMark(id("mark", mark)).setLabel(label(label)).setWrites(writes)));
    }

    /** Creates a mark with the contents of another one. It needs cluster version 5. */
    public Mutation copy(String fromMark, String mark, @Nullable String label) {
        return cell.mutation(change(MutationOp.MUTATION_OP_BRANCH_COPY, BranchCall.newBuilder()
                .setOrigin(id("fromMark", fromMark)).setMark(id("mark", mark)).setLabel(label(label))));
    }

    /** Removes a mark, if it exists. Branches that were opened from it keep their contents. */
    public Mutation release(String mark) {
        return cell.mutation(change(MutationOp.MUTATION_OP_BRANCH_RELEASE, BranchCall.newBuilder().setMark(id("mark", mark))));
    }

    /** Removes a branch, if it exists. Its marks stay. */
    public Mutation close(String branch) {
        return cell.mutation(change(MutationOp.MUTATION_OP_BRANCH_CLOSE, onBranch(branch)));
    }

    /** Names the contents of a branch; nothing is sent. */
    public Contents branch(String id) {
        return new Contents(engine, cell, BranchQuery.newBuilder().setBranch(id("branch", id)).build(), false, rowSize);
    }

    /**
     * Names the contents of a branch that this client has opened. Nobody else writes it, so most reads do without a quorum and still
     * see every completed write. They may go on for a while after the branch has closed with its session.
     */
    public Contents ownBranch(String id) {
        return new Contents(engine, cell, BranchQuery.newBuilder().setBranch(id("branch", id)).build(), true, rowSize);
    }

    /** Names the contents of a mark; nothing is sent. */
    public Contents mark(String id) {
        return new Contents(engine, cell, BranchQuery.newBuilder().setMark(id("mark", id)).build(), false, rowSize);
    }

    private StateOuterClass.Mutation.Builder change(MutationOp op, BranchCall.Builder call) {
        return cell.change(op).setBranch(call);
    }

    private static BranchCall.Builder onBranch(String branch) {
        return BranchCall.newBuilder().setBranch(id("branch", branch));
    }

    private static MapEntry entry(Row row) {
        MapEntry.Builder entry = MapEntry.newBuilder().setUserKey(Values.wrap("row.key", row.key(), Limits.KEY_BYTES));
        if (row.value() == null) {
            return entry.setNull(true).build();
        }
        return entry.setValue(Values.wrap("row.value", row.value(), Limits.VALUE_BYTES)).build();
    }

    private static String id(String field, String id) {
        boolean valid = !Limits.present(field, id).isEmpty() && id.length() <= ID_LENGTH;
        for (int i = 0; valid && i < id.length(); i++) {
            valid = id.charAt(i) > ' ' && id.charAt(i) <= '~';
        }
        if (!valid) {
            throw Limits.invalid(field, "\"" + id + "\" is not a valid id; use 1 to 128 printable ASCII characters without spaces");
        }
        return id;
    }

    private static String label(@Nullable String label) {
        String text = label == null ? "" : label;
        Limits.check("label", text.getBytes(StandardCharsets.UTF_8).length, LABEL_BYTES);
        return text;
    }
}
