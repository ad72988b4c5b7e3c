package io.keelstate.client.testing;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** One node. A shell kills it when its input closes, so it ends with the JVM even if that is killed. */
final class NodeProcess {
    private static final String GUARD = "exec 3<&0; \"$@\" & node=$!; (read -r line <&3; kill -9 $node) & guard=$!; "
            + "wait $node; kill $guard 2>/dev/null";

    final String id;
    final String grpc = Ports.freeAddress();
    final String raft = Ports.freeAddress();
    final String gossip = Ports.freeAddress();
    /** Where clients are sent, or null for the node itself. */
    String advertised;
    final String http = Ports.freeAddress();
    private final Path dir;
    private Process shell;

    NodeProcess(String id, Path dir) {
        this.id = id;
        this.dir = dir;
    }

    Path data() {
        return dir.resolve(id);
    }

    boolean running() {
        return shell != null && shell.isAlive();
    }

    void start(List<String> flags) {
        List<String> command = new ArrayList<>(List.of("sh", "-c", GUARD, "sh", Programs.find("keelstate-node"), "--node-id", id,
                "--data-dir", data().toString(), "--grpc-addr", grpc, "--raft-addr", raft, "--gossip-addr", gossip, "--http-addr", http));
        command.addAll(flags);
        try {
            shell = Programs.builder(command).redirectErrorStream(true).redirectOutput(Redirect.appendTo(log().toFile())).start();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    void awaitListening() {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
        while (true) {
            try {
                new Socket("127.0.0.1", Integer.parseInt(grpc.substring(grpc.indexOf(':') + 1))).close();
                return;
            } catch (IOException e) {
                if (!running() || System.nanoTime() - deadline > 0) {
                    throw new IllegalStateException("node " + id + " does not listen:\n" + logText(), e);
                }
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(20));
            }
        }
    }

    void kill() {
        if (shell == null) {
            return;
        }
        try {
            shell.getOutputStream().close();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        shell.onExit().join();
        shell = null;
    }

    /** Returns once the node has stopped. Until its main thread leaves a call such as fsync, the others run on. */
    void pause() {
        signal("STOP");
        Path stat = Path.of("/proc", Long.toString(process().pid()), "stat");
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        while (Files.exists(stat) && !stopped(stat)) {
            if (System.nanoTime() - deadline > 0) {
                throw new IllegalStateException("node " + id + " has not stopped");
            }
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(5));
        }
    }

    private static boolean stopped(Path stat) {
        try {
            return Files.readString(stat).contains(") T ");
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Sends a signal, such as CONT, to the node itself. */
    void signal(String name) {
        Programs.run(List.of("sh", "-c", "kill -" + name + " " + process().pid()), dir);
    }

    ProcessHandle process() {
        return shell.children().filter(child -> child.info().command().orElse("").contains("keelstate-node"))
                .findFirst().orElseThrow();
    }

    private Path log() {
        return dir.resolve(id + ".log");
    }

    private String logText() {
        try {
            return Files.readString(log());
        } catch (IOException e) {
            return e.toString();
        }
    }
}
