"""Checks the settings of a client and puts its parts together."""

import os
import re
from collections.abc import Iterable
from typing import SupportsFloat

from ._api import Api
from ._connection import Connection
from ._errors import invalid
from ._metrics import MeterProvider, Metrics
from ._tls import Certificates
from ._waiting import Waiter


def connect(endpoints: str | Iterable[str], certs_dir: str | os.PathLike[str] | None, timeout: float,
            meter_provider: MeterProvider | None, waiter: Waiter, direct: bool) -> Api:
    addresses = [a.strip() for a in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
    if not addresses or not all(re.fullmatch(r"[^/\s]+:\d+", a) for a in addresses):
        raise invalid(f"expected HOST:PORT of at least one node, got {addresses}", "endpoints")
    if not isinstance(timeout, SupportsFloat) or not 0 < timeout <= 3600:
        raise invalid(f"use more than 0 and at most 3600 seconds, not {timeout!r}", "timeout")
    certs = None if certs_dir is None else Certificates(certs_dir)
    return Api(Connection(addresses, certs, timeout, Metrics(meter_provider)), waiter, direct)
