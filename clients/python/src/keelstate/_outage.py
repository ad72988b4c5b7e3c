"""Tells the user that calls are waiting for a cluster of which no endpoint answers."""

import math
import time
from contextlib import closing

from ._fork import using_grpc
from ._link import Attempt
from ._log import log
from ._paths import Paths
from ._probes import Probes, failures_of

_PATIENCE_SECONDS = 5.0
_PROBE_SECONDS = 1.0
_REPEAT_SECONDS = 60.0


class Outage:
    """It needs no lock: the times only decide when the endpoints are asked."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._since = math.inf
        self._until = self._quiet_until = -math.inf

    def waiting(self, seconds: float) -> None:
        """Note an attempt that may take so long. Calls that follow each other closely are one wait."""
        now = time.monotonic()
        self._since = now if now > self._until else min(self._since, now)
        self._until = max(self._until, now + seconds + _PROBE_SECONDS)

    def answered(self) -> None:
        self._since, self._until = math.inf, -math.inf

    def check(self) -> None:
        if not max(self._since + _PATIENCE_SECONDS, self._quiet_until) <= time.monotonic() <= self._until:
            return
        with using_grpc(), closing(Probes()) as probes:
            for link in self._paths.endpoints():
                probes.start(Attempt(link, _PROBE_SECONDS, self._paths.cluster))
            if probes.first_answer(time.monotonic() + _PROBE_SECONDS):
                self.answered()
        if self._since < math.inf:
            self._quiet_until = time.monotonic() + _REPEAT_SECONDS
            log.warning("waiting for the cluster: %s", str(failures_of(probes)))
