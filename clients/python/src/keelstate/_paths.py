"""The links to the endpoints, and the path by which each member is reached."""

import math
import threading
import time
from dataclasses import dataclass, field

from ._fork import using_grpc
from ._link import Link, Path
from ._log import log, printable
from ._metrics import Metrics
from ._probes import Failures
from ._search import Search
from ._threads import Threads
from ._tls import Certificates
from .v1 import cluster_pb2

_BETWEEN_SEARCHES_SECONDS = 0.5
_RETURN_SECONDS = 5.0  # how often a node on a detour is tried directly
# These cast doubt on a path. The other reasons come from the right node.
PATH_FAILURES = ("unavailable", "deadline", "identity_mismatch", "unauthenticated")


@dataclass(eq=False)
class _Peer:
    """An endpoint or a member. Only members are searched."""

    link: Link
    on_trial: bool = False  # its first search has not ended
    suspect: bool = False  # an attempt has failed since its last search began
    searching: bool = False
    searched_at: float = -math.inf
    trouble: Failures = field(default_factory=Failures)  # why its last search has found nothing
    cause: str = ""  # why the direct path did not work then


class Paths:
    """`lock` guards it, and may be taken under the router's. It is never held during I/O."""

    def __init__(self, endpoints: list[str], certs: Certificates | None, threads: Threads,
                 metrics: Metrics) -> None:
        self.cluster = ""
        self.lock = threading.RLock()
        self._certs, self._threads, self._metrics = certs, threads, metrics
        self._closed = False
        self._links: set[Link] = set()
        self._endpoints = [_Peer(self._new_link(Path(address))) for address in dict.fromkeys(endpoints)]
        self._members: dict[str, _Peer] = {}
        self._order = list(self._endpoints)  # for calls that any node answers; the first is in use
        self._version = 0, 0
        self._reporting = threading.Lock()  # keeps the reports in order, and guards the count
        self._detours = 0

    def learn(self, topology: cluster_pb2.Topology) -> None:
        """Take in the members of an initialized cluster."""
        with self.lock:
            if (version := (topology.incarnation, topology.revision)) < self._version:
                return
            self._version, self.cluster = version, self.cluster or topology.cluster_id
            old, members = self._members, {}
            for node in topology.nodes:
                if node.grpc_address and node.state != "removed":
                    peer = old.get(node.id)
                    if peer is None or peer.link.path.address != node.grpc_address:
                        peer = _Peer(self._new_link(Path(node.grpc_address, node.id)), on_trial=True)
                    members[node.id] = peer
            peers = [*self._endpoints, *members.values()]
            self._members, self._order = members, [
                peer for peer in dict.fromkeys(self._order + peers) if peer in peers]
            for peer in old.values():
                peer.link.retired |= peer not in peers

    def endpoints(self) -> list[Link]:
        return [self._link_of(peer) for peer in self._endpoints]

    def member(self, node: str) -> tuple[Link | None, bool]:
        """Return the link to a node, and whether it is on trial."""
        if (peer := self._members.get(node)) is None:
            return None, False
        on_trial = peer.on_trial  # first, because a search changes it last
        return self._link_of(peer), on_trial

    def first(self) -> Link:
        """Return the link for the next call that any node answers."""
        peer = self._order[0]
        return self.candidates()[0] if peer.link.path.node else self._link_of(peer)

    def candidates(self) -> list[Link]:
        """Return the links that are worth such a call. Those that have failed come last."""
        endpoints = {peer.link.path.address for peer in self._endpoints}
        return [self._link_of(peer) for peer in self._order if not (path := peer.link.path).node
                or not peer.trouble and (path.via or path.address not in endpoints)]

    def prefer(self, link: Link) -> None:
        with self.lock:
            self._order = sorted(self._order, key=lambda peer: peer.link is not link)

    def leave(self, link: Link) -> None:
        """Try the other nodes before this one, and look again for those that could not be reached."""
        with self.lock:
            self._order = sorted(self._order, key=lambda peer: peer.link is link)
            for peer in self._members.values():
                peer.suspect |= bool(peer.trouble)

    def use(self, link: Link) -> bool:
        """Note an attempt, and say whether its path is on trial."""
        if (peer := self._members.get(link.path.node)) is None:
            return False
        if on_trial := peer.on_trial:
            self._start_search(peer)
        return on_trial or peer.link is not link

    def doubt(self, link: Link) -> Failures:
        """Note that a path has failed. Return why the node's last search has found no other."""
        if (peer := self._members.get(link.path.node)) is None or peer.link is not link:
            return Failures()
        peer.suspect = True
        self._start_search(peer)
        return peer.trouble

    def tick(self) -> None:
        """Start the searches that are due, and close the links that are no longer needed."""
        self._report()
        with self.lock:
            for peer in self._members.values():
                returns = peer.link.path.via and time.monotonic() >= peer.searched_at + _RETURN_SECONDS
                if peer.suspect or returns or peer.on_trial and self._detours:
                    self._start_search(peer)
            done = {link for link in self._links if link.retired and not link.calls}
            self._links -= done
        for link in done:
            link.close()

    def renew(self, at_once: bool) -> None:
        """Replace all links. Unless that is `at_once`, open calls finish on the old ones."""
        for link in self._links.copy():
            link.retired = True
            if at_once:
                link.close()

    def close(self) -> None:
        self._report()
        with self.lock:
            self._closed = True
        self.renew(at_once=True)
        self._report()
        self._metrics.publish()

    def _new_link(self, path: Path) -> Link:
        link = Link(path, self._certs)
        with self.lock:
            link.closed = self._closed
            self._links.add(link)
        return link

    def _link_of(self, peer: _Peer) -> Link:
        if peer.link.retired:
            with self.lock:
                if peer.link.retired:
                    peer.link = self._new_link(peer.link.path)
        return peer.link

    def _start_search(self, peer: _Peer) -> None:
        with self.lock:
            rested = time.monotonic() >= peer.searched_at + _BETWEEN_SEARCHES_SECONDS
            if rested and not peer.searching and not self._closed:
                self._threads.spawn(lambda: self._search(peer), "search")
                peer.searching = True

    def _search(self, peer: _Peer) -> None:
        with self.lock:
            old, suspect, peer.suspect = self._link_of(peer), peer.suspect, False
            shared = sum(other.link.path.address == old.path.address for other in self._members.values()) > 1
        search, found = Search(old, shared, self.endpoints(), self.cluster, self._new_link), None
        try:
            with using_grpc():
                found = search.run()
        finally:
            failures = search.failures()
            with self.lock:
                peer.cause = str(Failures({p: why for p, why in failures.items() if p.node and not p.via}))
                left, peer.link = peer.link, found or peer.link
                peer.link.retired |= self._members.get(old.path.node) is not peer
                peer.trouble = Failures() if found else failures
                peer.on_trial, peer.searching, peer.searched_at = False, False, time.monotonic()
        if found and found is not left:
            left.retired = True
            self._report()
            if suspect or left.path in failures:
                left.close()  # so what waits on it is retried now
            self.tick()

    def _report(self) -> None:
        with self._reporting:
            detoured = [] if self._closed else [p for p in self._members.values() if p.link.path.via]
            before, self._detours = self._detours, len(detoured)
            self._metrics.detours(len(detoured) - before)
            if detoured and not before:
                path = detoured[0].link.path
                log.warning("%s", printable(
                    f"taking a detour to node {path.node} through the endpoint {path.via}, because its "
                    f"advertised address does not work ({detoured[0].cause})"))
            elif before and not detoured and not self._closed:
                log.info("the last detour has ended; all nodes are reached at their advertised addresses")
