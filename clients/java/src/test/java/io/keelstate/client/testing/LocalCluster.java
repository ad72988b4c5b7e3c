package io.keelstate.client.testing;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Real nodes on loopback, for tests. They end with the JVM. Nodes are numbered from 0, as in {@link #endpoints}, and shards from 1.
 * The programs come from $KEELSTATE_BINARIES, or else from the repository's bin directory.
 */
public final class LocalCluster implements AutoCloseable {
    private static LocalCluster shared;

    private final Path dir;
    private final int shards;
    private final boolean tls;
    private final boolean objectStore;
    private final List<NodeProcess> nodes = new ArrayList<>();
    private final List<Proxy> proxies = new ArrayList<>();
    private Path store;

    private LocalCluster(int count, int shards, boolean tls, boolean objectStore) {
        this.shards = shards;
        this.tls = tls;
        this.objectStore = objectStore;
        try {
            // The JVM ignores TMPDIR, with which the test runner puts the nodes' files in memory.
            String parent = System.getenv().getOrDefault("TMPDIR", "");
            dir = Files.createTempDirectory(
                    Path.of(parent.isEmpty() ? System.getProperty("java.io.tmpdir") : parent), "keelstate-java");
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        store = dir.resolve("store");
        for (int i = 1; i <= count; i++) {
            nodes.add(new NodeProcess("n" + i, dir));
        }
    }

    public static LocalCluster start(int nodes, int shards) {
        return new LocalCluster(nodes, shards, false, false).boot();
    }

    /** Clients need a {@link #clientCertificate}. */
    public static LocalCluster startWithTls(int nodes, int shards) {
        return new LocalCluster(nodes, shards, true, false).boot();
    }

    /** The cluster can take checkpoints and roll back. */
    public static LocalCluster startWithObjectStore(int nodes, int shards) {
        return new LocalCluster(nodes, shards, false, true).boot();
    }

    /** Starts another cluster from this one's newest checkpoint. */
    public LocalCluster startRestored() {
        LocalCluster copy = new LocalCluster(nodes.size(), shards, false, true);
        copy.store = store;
        String id = keelctl("cluster", "status", "-o", "json").replaceAll("(?s).*?\"cluster\": *\"(\\w+)\".*", "$1");
        return copy.boot("--restore", id + "/latest");
    }

    /** One node that tells clients to use a proxy. The caller forwards that address to the node's endpoint. */
    public static LocalCluster startBehind(String proxyAddress, int shards) {
        LocalCluster cluster = new LocalCluster(1, shards, false, false);
        cluster.nodes.get(0).advertised = proxyAddress;
        return cluster.boot();
    }

    /** Nodes that are near each other, and so far from their clients. */
    public static LocalCluster startAway(int nodes, int shards, Duration roundTrip) throws IOException {
        LocalCluster cluster = new LocalCluster(nodes, shards, false, false);
        for (NodeProcess node : cluster.nodes) {
            Proxy proxy = new Proxy(roundTrip);
            cluster.proxies.add(proxy);
            proxy.forwardTo(node.grpc);
            node.advertised = proxy.address();
        }
        return cluster.boot();
    }

    /** Nodes with TLS whose advertised addresses accept connections and stay silent, until {@link #reveal}. */
    public static LocalCluster startHidden(int nodes, int shards) throws IOException {
        LocalCluster cluster = new LocalCluster(nodes, shards, true, false);
        for (NodeProcess node : cluster.nodes) {
            Proxy proxy = new Proxy();
            cluster.proxies.add(proxy);
            node.advertised = proxy.address();
        }
        return cluster.boot();
    }

    /** Lets the advertised addresses of hidden nodes lead to them. */
    public void reveal() {
        for (int i = 0; i < nodes.size(); i++) {
            proxies.get(i).forwardTo(nodes.get(i).grpc);
        }
    }

    /** One node with TLS that has the id and advertises the address. */
    public static LocalCluster startAs(String id, String advertised) {
        LocalCluster cluster = new LocalCluster(0, 1, true, false);
        cluster.nodes.add(new NodeProcess(id, cluster.dir));
        cluster.nodes.get(0).advertised = advertised;
        return cluster.boot();
    }

    /** One node with four shards for the whole JVM. Do not close or disturb it. */
    public static synchronized LocalCluster shared() {
        if (shared == null) {
            shared = start(1, 4);
            Runtime.getRuntime().addShutdownHook(new Thread(shared::close));
        }
        return shared;
    }

    public List<String> endpoints() {
        return nodes.stream().map(node -> node.grpc).toList();
    }

    /** Runs keelctl as an admin and returns its output. It throws if keelctl fails. */
    public String keelctl(String... args) {
        String endpoints = nodes.stream().filter(NodeProcess::running).map(node -> node.grpc).collect(Collectors.joining(","));
        List<String> command = new ArrayList<>(List.of(Programs.find("keelctl"), "--endpoints", endpoints, "--timeout", "2m"));
        if (tls) {
            command.addAll(List.of("--certs-dir", dir.resolve("certs/root").toString()));
        }
        command.addAll(List.of(args));
        return Programs.run(command, dir);
    }

    /** The ids of the shards, in the order of their key groups. */
    public List<String> shards() {
        return keelctl("shard", "list", "--columns", "id,lo").lines().skip(1).map(line -> line.strip().split("\\s+"))
                .sorted(Comparator.comparingInt(row -> Integer.parseInt(row[1]))).map(row -> row[0]).toList();
    }

    /** The sum of a node's series whose name and labels start so. */
    public double metric(int node, String prefix) throws IOException {
        try (InputStream in = URI.create("http://" + nodes.get(node).http + "/metrics").toURL().openStream()) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8).lines().filter(line -> line.startsWith(prefix))
                    .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ')))).sum();
        }
    }

    /** The nodes that run. */
    public List<ProcessHandle> processes() {
        return nodes.stream().filter(NodeProcess::running).map(NodeProcess::process).toList();
    }

    /** Kills a node with SIGKILL. */
    public void kill(int node) {
        nodes.get(node).kill();
    }

    /** Starts a node again with its data, and waits until it listens. A node that runs is killed first. */
    public void restart(int node) {
        kill(node);
        launch(nodes.get(node));
        nodes.get(node).awaitListening();
    }

    /** Freezes a node: its connections stay open, and it answers nothing. */
    public void pause(int node) {
        nodes.get(node).pause();
    }

    public void resume(int node) {
        nodes.get(node).signal("CONT");
    }

    /** Waits until the cluster names a running node as the leader of a shard. */
    public int leaderOf(long shard) {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
        while (true) {
            String table = keelctl("shard", "list", "--columns", "id,leader");
            Matcher row = Pattern.compile("(?m)^\\s*" + shard + "\\s+n(\\d+)\\s*$").matcher(table);
            if (row.find() && nodes.get(Integer.parseInt(row.group(1)) - 1).running()) {
                return Integer.parseInt(row.group(1)) - 1;
            }
            if (System.nanoTime() - deadline > 0) {
                throw new IllegalStateException("shard " + shard + " has no leader:\n" + table);
            }
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(50));
        }
    }

    public void awaitHealthy() {
        keelctl("cluster", "status", "--exit-when-healthy", "--wait", "2m", "--quiet");
    }

    /** Issues a certificate with flags such as {@code "--write", "orders"}, and returns its directory. */
    public Path clientCertificate(String name, String... roleFlags) {
        if (!tls) {
            throw new IllegalStateException("the cluster has no TLS; use startWithTls");
        }
        certs(Stream.concat(Stream.of("client", name, "--overwrite"), Stream.of(roleFlags)).toArray(String[]::new));
        return dir.resolve("certs").resolve(name);
    }

    /** Puts a new cluster at the same addresses. It is empty, unless the flags of keelctl cluster init have it restored. */
    public void replace(String... initFlags) {
        nodes.forEach(NodeProcess::kill);
        nodes.forEach(node -> delete(node.data()));
        found(initFlags);
    }

    @Override
    public void close() {
        nodes.forEach(NodeProcess::kill);
        delete(dir);
        try {
            for (Proxy proxy : proxies) {
                proxy.close();
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private LocalCluster boot(String... initFlags) {
        try {
            if (tls) {
                certs("init");
                nodes.forEach(node -> certs("node", node.id, "--hosts", "localhost,127.0.0.1,::1,keel_node_1"));
                clientCertificate("root", "--admin");
            }
            found(initFlags);
            return this;
        } catch (RuntimeException e) {
            close();
            throw e;
        }
    }

    private void found(String... flags) {
        nodes.forEach(this::launch);
        nodes.forEach(NodeProcess::awaitListening);
        String members = nodes.stream().map(node -> node.id + "=" + node.raft).collect(Collectors.joining(","));
        keelctl(Stream.concat(Stream.of("cluster", "init", "--nodes", members, "--shards", String.valueOf(shards), "--wait", "2m", "--quiet"),
                Stream.of(flags)).toArray(String[]::new));
    }

    private void launch(NodeProcess node) {
        List<String> flags = new ArrayList<>(List.of("--join", nodes.stream().map(n -> n.gossip).collect(Collectors.joining(","))));
        if (tls) {
            flags.addAll(List.of("--certs-dir", dir.resolve("certs").resolve(node.id).toString()));
        }
        if (objectStore) {
            flags.addAll(List.of("--object-store", "file://" + store));
        }
        if (node.advertised != null) {
            flags.addAll(List.of("--advertise-grpc-addr", node.advertised));
        }
        node.start(flags);
    }

    private void certs(String... args) {
        List<String> command = new ArrayList<>(List.of(Programs.find("keelctl"), "--certs-dir", dir.resolve("certs").toString(), "certs"));
        command.addAll(List.of(args));
        Programs.run(command, dir);
    }

    private static void delete(Path root) {
        if (!Files.exists(root)) {
            return;
        }
        try (Stream<Path> paths = Files.walk(root)) {
            for (Path path : paths.sorted(Comparator.reverseOrder()).toList()) {
                Files.delete(path);
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
