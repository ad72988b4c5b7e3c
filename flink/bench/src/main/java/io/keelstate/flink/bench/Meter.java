package io.keelstate.flink.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** Measures the running {@link Counters} job: its rate, and what a record costs Flink and the nodes. */
final class Meter {
    private static final double MIB = 1 << 20;

    private final List<ProcessHandle> nodes;

    private record Reading(long nanos, long records, long flinkNanos, long nodeNanos, long bytes, long remoteReads,
            long diskReadBytes) {}

    Meter(List<ProcessHandle> nodes) {
        this.nodes = nodes;
    }

    private static long cpuNanos(ProcessHandle process) {
        return process.info().totalCpuDuration().orElseThrow().toNanos();
    }

    private Reading read() throws IOException {
        return new Reading(System.nanoTime(), Counters.PROCESSED.sum(), cpuNanos(ProcessHandle.current()),
                nodes.stream().mapToLong(Meter::cpuNanos).sum(), Gauges.sum("bytesWritten"), Gauges.sum("remoteReads"),
                kernelFigure(ProcessHandle.current(), "io", "read_bytes:"));
    }

    /** Lets the job warm up for the given time, and then measures as long. */
    void report(Counters counters, int seconds) throws Exception {
        Counters.perSecond(1000L * seconds); // the JIT compiler needs that long on two busy cores
        System.err.println("measuring in process " + ProcessHandle.current().pid() + ", with the nodes " + nodes);
        Reading start = read();
        long cache = 0;
        long disk = 0;
        while (System.nanoTime() - start.nanos < seconds * 1e9) {
            Counters.perSecond(100);
            cache = Math.max(cache, Gauges.sum("cacheBytes"));
            disk = Math.max(disk, Gauges.sum("diskBytes"));
        }
        Reading end = read();
        counters.requireRunning();
        double records = end.records - start.records;
        Trial.report("rate", records * 1e9 / (end.nanos - start.nanos));
        Trial.report("cpu", (end.flinkNanos - start.flinkNanos) / 1e3 / records);
        Trial.report("nodeCpu", (end.nodeNanos - start.nodeNanos) / 1e3 / records);
        Trial.report("nodeCpuPerMib", (end.nodeNanos - start.nodeNanos) / 1e6 / ((end.bytes - start.bytes) / MIB));
        Trial.report("remoteReads", end.remoteReads - start.remoteReads);
        // It is near 0 where the files fit the page cache.
        Trial.report("diskReads", (end.diskReadBytes - start.diskReadBytes) / records);
        Trial.report("cache", cache / MIB);
        Trial.report("disk", disk / MIB);
        Trial.report("nodeMemory", peakMib(nodes));
    }

    /** The most memory that one of the processes has had. */
    static double peakMib(List<ProcessHandle> nodes) throws IOException {
        long peak = 0;
        for (ProcessHandle node : nodes) {
            peak = Math.max(peak, kernelFigure(node, "status", "VmHWM:"));
        }
        return peak / 1024.0;
    }

    private static long kernelFigure(ProcessHandle process, String file, String name) throws IOException {
        return Files.readAllLines(Path.of("/proc", String.valueOf(process.pid()), file)).stream()
                .filter(line -> line.startsWith(name))
                .mapToLong(line -> Long.parseLong(line.replaceAll("\\D", ""))).sum();
    }
}
