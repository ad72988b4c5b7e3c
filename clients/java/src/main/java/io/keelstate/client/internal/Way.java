package io.keelstate.client.internal;

/**
 * What a connection leads to: an address that is dialled, or a node that an endpoint relays to.
 *
 * @param address has the host that the certificate must name
 * @param node empty unless this is a detour
 * @param via the endpoint of a detour, or empty
 */
record Way(String address, String node, String via) {
    /** The way to a node that has no address. */
    static final Way NONE = direct("");

    static Way direct(String address) {
        return new Way(address, "", "");
    }

    boolean isDetour() {
        return !via.isEmpty();
    }

    @Override
    public String toString() {
        return isDetour() ? "node " + Failure.printable(node) + " through " + via : address;
    }
}
