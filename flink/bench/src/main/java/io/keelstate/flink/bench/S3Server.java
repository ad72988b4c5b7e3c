package io.keelstate.flink.bench;

import io.keelstate.client.testing.Ports;
import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.fs.FileSystem;

/** An S3 service on loopback, in which ForSt keeps its state and Flink its checkpoints. */
final class S3Server implements AutoCloseable {
    private static final String KEY = "keelstate-bench";

    final Process process;

    /** Rigs that are made afterwards use it. */
    S3Server(Path dir) throws IOException, InterruptedException {
        Files.createDirectories(dir.resolve("s3/flink"));
        String address = Ports.freeAddress();
        process = new ProcessBuilder(System.getProperty("versitygw", ".deps/bin/versitygw"), "--access", KEY,
                "--secret", KEY, "--port", address, "--quiet", "posix", dir.resolve("s3").toString())
                .redirectErrorStream(true).redirectOutput(dir.resolve("s3.log").toFile()).start();
        while (!listens(Integer.parseInt(address.substring(address.indexOf(':') + 1)))) {
            if (!process.isAlive()) {
                throw new IOException("versitygw has ended: " + Files.readString(dir.resolve("s3.log")));
            }
            Thread.sleep(50);
        }
        Configuration s3 = new Configuration();
        s3.setString("s3.endpoint", "http://" + address);
        s3.setString("s3.path-style-access", "true");
        s3.setString("s3.access-key", KEY);
        s3.setString("s3.secret-key", KEY);
        // The SDK must not ask the network for credentials or a region.
        System.setProperty("com.amazonaws.sdk.disableEc2Metadata", "true");
        System.setProperty("aws.java.v1.disableDeprecationAnnouncement", "true");
        FileSystem.initialize(s3, null);
        System.setProperty("flink.execution.checkpointing.dir", "s3://flink/checkpoints");
        System.setProperty("flink.state.backend.forst.primary-dir", "s3://flink/state");
    }

    private static boolean listens(int port) {
        try {
            new Socket("127.0.0.1", port).close();
            return true;
        } catch (IOException notYet) {
            return false;
        }
    }

    @Override
    public void close() {
        process.destroyForcibly().onExit().join();
    }
}
