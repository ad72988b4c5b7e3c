package io.keelstate.client.internal;

/** Tells the network's part of a request's time from load, as the nodes do. Times are in milliseconds. */
final class Distance {
    /** How many requests share a round trip. A shorter one than so many milliseconds counts as near. */
    private static final int OVERLAP = 8;
    /** How long the shortest request counts, at least. */
    private static final long WINDOW = 5000;

    private long roundTrip = -1;
    private long since;
    private long shortest;
    private double usual;

    void answered(long took, long now) {
        if (roundTrip < 0 || now - since >= WINDOW) {
            roundTrip = roundTrip < 0 ? took : shortest;
            shortest = took;
            since = now;
        }
        shortest = Math.min(shortest, took);
        roundTrip = Math.min(roundTrip, took);
        usual += (took - usual) / 8;
    }

    /** How long after one request the next should go without waiting for an answer, or 0 if it should wait. */
    long gap() {
        return roundTrip < OVERLAP ? 0 : Math.max(roundTrip / OVERLAP, (long) usual - roundTrip);
    }
}
