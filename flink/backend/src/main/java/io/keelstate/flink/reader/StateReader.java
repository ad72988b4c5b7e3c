package io.keelstate.flink.reader;

import com.google.common.hash.Hashing;
import io.keelstate.client.KeelException;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.JarCheck;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Application;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Notice;
import io.keelstate.flink.internal.cluster.Notices;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Comparator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.configuration.ReadableConfig;

/**
 * Finds the running jobs of an application, and their last completed checkpoints. It talks only to Keelstate, where it needs the
 * read role. Any thread may use it.
 */
public final class StateReader implements AutoCloseable {
    /** A keyed operator of a running job. Its id is the hash of its uid, as in Flink's web interface. */
    public record Operator(String jobName, String jobId, String className, String id) {}

    private final Settings settings;
    private final ClassLoader classLoader;
    private final Connection connection;

    /**
     * @param config has the job's {@code state.backend.keelstate} settings
     * @param classLoader has the classes of the job's keys and values
     */
    public StateReader(ReadableConfig config, ClassLoader classLoader) {
        JarCheck.run();
        settings = Settings.of(Settings.optionsOf(config));
        this.classLoader = classLoader;
        connection = Connection.to(settings.target(), settings.keyspace());
    }

    /** The operators that have begun a checkpoint or were restored from one. */
    public List<Operator> operators() throws IOException {
        return boards("").stream().flatMap(board -> board.notices().stream()).map(StateReader::operatorOf).distinct()
                .sorted(Comparator.comparing(Operator::jobName).thenComparing(Operator::jobId).thenComparing(Operator::id)).toList();
    }

    private static Operator operatorOf(Notice notice) {
        Notice.Source source = notice.source();
        return new Operator(source.jobName(), source.jobId(), source.operatorClass(), source.operatorId());
    }

    /**
     * @param job the job's name or id
     * @param uid the operator's uid
     * @throws NoSuchElementException if no such operator runs, or it has no completed checkpoint yet
     */
    public CheckpointedState lastCheckpoint(String job, String uid) throws IOException {
        // Flink 1.20 keeps its own function for this private.
        String id = Hashing.murmur3_128().hashString(uid, StandardCharsets.UTF_8).toString();
        List<Notices.Board> boards = boards(id);
        List<Operator> matches = boards.stream().flatMap(board -> board.notices().stream()).map(StateReader::operatorOf)
                .filter(operator -> operator.id.equals(id) && (operator.jobName.equals(job) || operator.jobId.equals(job))).distinct().toList();
        if (matches.isEmpty()) {
            throw new NoSuchElementException("No running job \"" + job + "\" in " + where() + " has checkpoints of an operator with the uid \""
                    + uid + "\". There are: " + operators());
        } else if (matches.size() > 1) {
            throw new IllegalArgumentException("Several jobs are named \"" + job + "\". Give one of their ids: "
                    + matches.stream().map(Operator::jobId).toList());
        }
        return lastCheckpoint(matches.get(0), boards);
    }

    /** The same for an operator from {@link #operators}, such as one of Flink SQL, which has no uid. */
    public CheckpointedState lastCheckpoint(Operator operator) throws IOException {
        return lastCheckpoint(operator, boards(operator.id));
    }

    private CheckpointedState lastCheckpoint(Operator operator, List<Notices.Board> all) throws IOException {
        List<Notices.Board> boards = all.stream().filter(board -> board.notices().stream().anyMatch(n -> operatorOf(n).equals(operator))).toList();
        long id = boards.stream().mapToLong(Notices.Board::completed).max().orElse(-1);
        List<Notice> notices = boards.stream().flatMap(board -> board.notices().stream()).filter(notice -> notice.checkpoint() == id).toList();
        if (notices.isEmpty()) {
            throw new NoSuchElementException(operator + " does not run or has no completed checkpoint yet. Try again after the next one.");
        }
        return new CheckpointedState(id, new Parts(notices, connection, open(settings.application()), classLoader));
    }

    private List<Notices.Board> boards(String labelPart) throws IOException {
        Application notices = open(Notices.stateOf(settings.application()));
        return Notices.read(connection, notices, Notices.list(connection, notices, labelPart));
    }

    private Application open(String name) {
        return StoreException.await(connection.explained("opening " + where(), Application.open(connection, settings.keyspace(), name)
                .exceptionallyCompose(failure -> CompletableFuture.failedFuture(
                        StoreException.unwrap(failure) instanceof KeelException e && e.reason().equals("undeclared_state")
                                ? new StoreException("No Flink job has used " + where() + ". Check " + KeelstateOptions.KEYSPACE.key() + " and "
                                        + KeelstateOptions.APPLICATION.key() + ".", e) : failure))));
    }

    private String where() {
        return settings.keyspace() + "/" + settings.application();
    }

    @Override
    public void close() {
        connection.close();
    }
}
