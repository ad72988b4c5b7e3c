package io.keelstate.flink.internal.disk;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ScratchTest {
    @TempDir
    Path parent;

    /** The other process: it cleans up, takes a directory, names it, and waits to be killed. */
    public static void main(String[] args) throws IOException {
        Scratch.deleteAbandoned(Path.of(args[0]));
        Scratch scratch = Scratch.create(Path.of(args[0]));
        Files.writeString(scratch.dir.resolve("000001.sst"), "rows");
        System.out.println(scratch.dir);
        System.in.read();
        scratch.delete();
    }

    @Test
    void onlyTheDirectoriesOfDeadProcessesAreDeleted() throws Exception {
        Scratch own = Scratch.create(parent);
        Scratch.deleteAbandoned(parent); // which must not release this process's lock
        Process other = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-cp",
                System.getProperty("java.class.path"), getClass().getName(), parent.toString()).start();
        try {
            Path others = Path.of(other.inputReader().readLine());
            Scratch.deleteAbandoned(parent);
            assertThat(own.dir).isDirectory();
            assertThat(others).isNotEmptyDirectory();

            other.toHandle().destroyForcibly();
            other.waitFor();
            assertThat(others).isNotEmptyDirectory();
            Scratch.deleteAbandoned(parent);
            assertThat(others).doesNotExist();
            assertThat(own.dir).isDirectory();
        } finally {
            other.destroyForcibly();
            own.delete();
        }
        assertThat(parent).isEmptyDirectory();
    }

    @Test
    void otherFilesAndTheTargetsOfLinksStay() throws IOException {
        Path data = Files.createDirectory(parent.resolve("keelstate-disk-data"));
        Files.writeString(data.resolve("file"), "mine");
        Files.createFile(parent.resolve("keelstate-disk-data.lock"));
        String name = "keelstate-disk-" + UUID.randomUUID();
        Files.createSymbolicLink(parent.resolve(name), data);
        Files.createFile(parent.resolve(name + ".lock"));
        Scratch.deleteAbandoned(parent);
        assertThat(data.resolve("file")).hasContent("mine");
    }
}
