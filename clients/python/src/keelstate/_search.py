"""One search for a path to a node. docs/writing-a-client.md has the rules."""

import time
from collections.abc import Callable

from ._errors import refusal
from ._link import Attempt, Link, Path
from ._probes import Failures, Probe, Probes, failures_of

_PROBE_SECONDS = 3.0
_ENDPOINT_SECONDS = 1.0
_DIRECT_ALONE_SECONDS = 1.0  # no detour is probed while the direct path has been silent for less
_MOMENT_SECONDS = 0.25
_REDIALS = 3
_SHARED = refusal("unavailable", "several nodes advertise this address")


class Search:
    """`current` is the node's link, and `new_link` makes others. A `shared` address is never direct."""

    def __init__(self, current: Link, shared: bool, endpoints: list[Link], cluster: str,
                 new_link: Callable[[Path], Link]) -> None:
        self._current, self._shared, self._endpoints = current, shared, endpoints
        self._cluster, self._new_link = cluster, new_link
        self._direct = current.path._replace(via="")
        self._probes = Probes()

    def run(self) -> Link | None:
        """Return a link that works. The others that the search has made are closed."""
        found = None
        try:
            return (found := self._find())
        finally:
            self._probes.close()
            for probe in self._probes:
                if probe.link not in (found, self._current, *self._endpoints):
                    probe.link.close()

    def failures(self) -> Failures:
        """Say what has not worked, the direct path first."""
        return Failures(({self._direct: _SHARED} if self._shared else {}) | failures_of(self._probes))

    def _find(self) -> Link | None:
        began = time.monotonic()
        direct = None if self._shared else self._probe(self._direct)
        if direct and (found := self._await(direct, began + _MOMENT_SECONDS)):
            return found
        asked = [self._start(link, _ENDPOINT_SECONDS) for link in self._endpoints]
        choose_at = time.monotonic() + _MOMENT_SECONDS
        if direct and (found := self._await(direct, began + _DIRECT_ALONE_SECONDS)):
            return found
        for endpoint in asked:  # the best one may not be the first to answer
            self._await(endpoint, choose_at)
        found = self._try_detours(list(asked))
        if not direct or not found or found is direct.link:
            return found
        # The node may just have started, or have been too busy to answer.
        if direct.done or any(e.topology and e.link.path.address == self._direct.address for e in asked):
            again = self._start(self._new_link(self._direct), _MOMENT_SECONDS)
            self._await(again, time.monotonic() + _MOMENT_SECONDS)
        return self._working()

    def _try_detours(self, endpoints: list[Probe]) -> Link | None:
        while not (found := self._working()):
            deadline = time.monotonic() + _PROBE_SECONDS
            if best := max((e for e in endpoints if e.topology), key=self._merit, default=None):
                endpoints.remove(best)
                self._try_detour(self._direct._replace(via=best.link.path.address), deadline)
            elif not self._probes.wait(deadline):
                break
        return found

    def _try_detour(self, path: Path, deadline: float) -> None:
        """A load balancer may give the knock to a sound node, and gRPC's connection to a broken one."""
        probe = first = self._probe(path)
        for _ in range(_REDIALS):
            if self._await(probe, deadline) or not (probe.done and first.relayed):
                return
            attempt = Attempt(self._new_link(path), _PROBE_SECONDS, self._cluster)
            probe = self._probes.start(attempt, knock=False)
        self._await(probe, deadline)

    def _merit(self, endpoint: Probe) -> tuple[bool, bool]:
        itself = endpoint.topology is not None and endpoint.topology.answered_by == self._direct.node
        return itself, endpoint.link.path.address == self._current.path.via

    def _probe(self, path: Path) -> Probe:
        link = self._current if path == self._current.path else self._new_link(path)
        return self._start(link, _PROBE_SECONDS)

    def _start(self, link: Link, seconds: float) -> Probe:
        return self._probes.start(Attempt(link, seconds, self._cluster))

    def _working(self) -> Link | None:
        """Return a link on which the node has answered: a direct one, if there is one."""
        links = [probe.link for probe in self._probes if probe.topology and probe.link.path.node]
        return min(links, key=lambda link: bool(link.path.via)) if links else None

    def _await(self, probe: Probe, deadline: float) -> Link | None:
        """Wait for a probe, but only until the direct path works. Return what works."""
        while True:
            found = self._working()
            if found and not found.path.via or probe.done or not self._probes.wait(deadline):
                return found
