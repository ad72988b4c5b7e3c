package io.keelstate.client.testing;

import io.keelstate.client.internal.Address;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * A TCP proxy on loopback. It can delay all traffic, and lose that of the connections that are open; new ones work.
 */
public final class Proxy implements AutoCloseable {
    private final ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
    private final List<Link> links = new CopyOnWriteArrayList<>();
    private final long oneWayNanos;

    /** Bytes on their way. No bytes end the connection. */
    private record Packet(byte[] bytes, long dueNanos) {}

    private static final class Link {
        final Socket client;
        final Socket node = new Socket();
        volatile boolean losesAnswers;
        volatile boolean losesRequests;

        Link(Socket client) {
            this.client = client;
        }

        void close() {
            try (client; node) {
                losesRequests = true;
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }

    public Proxy() throws IOException {
        this(Duration.ZERO);
    }

    Proxy(Duration roundTrip) throws IOException {
        oneWayNanos = roundTrip.toNanos() / 2;
    }

    public String address() {
        return "127.0.0.1:" + server.getLocalPort();
    }

    public void forwardTo(String target) {
        Address address = Address.parse(target);
        daemon(() -> {
            while (!server.isClosed()) {
                accept(address);
            }
        });
    }

    /** Counts the connections that it forwards now. */
    public long connections() {
        return links.stream().filter(link -> !link.client.isClosed()).count();
    }

    public void loseAnswers() {
        links.forEach(link -> link.losesAnswers = true);
    }

    /** Applies to the connections that already lose their answers. */
    public void loseRequestsToo() {
        links.forEach(link -> link.losesRequests = link.losesAnswers);
    }

    public void cut() {
        links.forEach(Link::close);
    }

    @Override
    public void close() throws IOException {
        server.close();
        cut();
    }

    private void accept(Address target) {
        Link link = null;
        try {
            link = new Link(server.accept());
            link.node.connect(new InetSocketAddress(target.host(), target.port()));
            relay(link);
        } catch (IOException e) {
            if (link != null) {
                link.close();
            }
        }
    }

    private void relay(Link link) {
        links.add(link);
        daemon(() -> copy(link, link.client, link.node, () -> link.losesRequests));
        daemon(() -> copy(link, link.node, link.client, () -> link.losesAnswers));
    }

    private void copy(Link link, Socket from, Socket to, BooleanSupplier loses) {
        BlockingQueue<Packet> wire = new LinkedBlockingQueue<>(); // HTTP/2's flow control bounds it
        daemon(() -> deliver(link, wire, to));
        byte[] buffer = new byte[256 << 10];
        try {
            for (int n = from.getInputStream().read(buffer); n >= 0; n = from.getInputStream().read(buffer)) {
                if (!loses.getAsBoolean()) {
                    wire.add(new Packet(Arrays.copyOf(buffer, n), System.nanoTime() + oneWayNanos));
                }
            }
        } catch (IOException e) {
            link.close();
        }
        wire.add(new Packet(new byte[0], 0));
    }

    private static void deliver(Link link, BlockingQueue<Packet> wire, Socket to) {
        try {
            to.setTcpNoDelay(true);
            for (Packet packet = wire.take(); packet.bytes.length > 0; packet = wire.take()) {
                while (packet.dueNanos - System.nanoTime() > 0) {
                    LockSupport.parkNanos(packet.dueNanos - System.nanoTime());
                }
                to.getOutputStream().write(packet.bytes);
            }
            link.close();
        } catch (IOException | InterruptedException e) {
            link.close();
        }
    }

    private static void daemon(Runnable task) {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }
}
