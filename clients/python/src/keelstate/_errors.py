"""The client's exceptions, and how gRPC errors become them."""

import re
import reprlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from google.protobuf import any_pb2, empty_pb2, unknown_fields

from ._log import printable
from .v1 import common_pb2

if TYPE_CHECKING:
    from ._batch import Result


_STATUS_DETAILS = 3  # the field number of google.rpc.Status.details
# gRPC reports a failed handshake as unavailable, with the cause only in its text.
_TLS_HINTS = {
    "is not in peer certificate|hostname verification|mismatch, certificate is not valid for":
        "use a host in the node's certificate, or see keelctl certs node --hosts",
    "wrong version number": "the node does not use TLS; leave out certs_dir, or turn on TLS at the node",
    "certificate verify failed": "the node's certificate is from another CA or has expired; "
                                 "check that ca.crt in certs_dir is the cluster's",
}
# gRPC drops the sentence with which an endpoint refuses a detour.
_DETOUR_REFUSALS = {
    "404": "the endpoint knows no such member",
    "501": "detours need cluster version 5; finish the upgrade",
    "502": "the endpoint cannot reach the node either",
    "503": "the endpoint is not ready, or relays too many connections",
}
_CONNECT_PREAMBLE = re.compile(r"^failed to connect to all addresses; last error: \w+: (ipv[46]:\S+: )?")


class Error(Exception):
    """A call failed. It had no effect, unless this is an OutcomeUnknown.

    `reason` is one of the stable names in docs/errors.md. If a batch was sent, `result` says what became
    of each part. `ordinal` is the position in its batch of the mutation or condition at fault, if one is.
    """

    result: "Result | None" = None  # quoted, so that programs can read the annotations
    ordinal: int | None = None

    def __init__(self, reason: str, message: str, field: str = "") -> None:
        super().__init__(reason, message, field)
        self.reason, self.message, self.field = reason, message, field

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.reason, self.field, self.message)))


class InvalidArgument(Error, ValueError):
    """A key, value or setting cannot be used."""


class PreconditionFailed(Error):
    """A condition of a write did not hold."""


class OutcomeUnknown(Error):
    """A write may have been applied, or may still be. Calling again may apply it twice."""


class PartlyApplied(OutcomeUnknown):
    """Some parts of a batch were applied, and the others were not. `result` tells them apart."""


class Fenced(Error):
    """Another worker has acquired a key group, or the cluster was rolled back. Stop this worker."""


class PositionMismatch(Error):
    """An earlier batch with a position has failed. Call Owner.reload, and read the source again."""


class CursorExpired(Error):
    """A change feed cannot continue from a cursor. Discard your copy, and start with the content."""


class QuotaExceeded(Error):
    """The keyspace stores as much as its quota allows. Remove data, or raise the quota."""


# A batch of an owner may fail for these reasons after some of it has had an effect.

class _FencedUnknown(Fenced, OutcomeUnknown):
    pass


class _FencedPartly(Fenced, PartlyApplied):
    pass


class _MismatchUnknown(PositionMismatch, OutcomeUnknown):
    pass


class _MismatchPartly(PositionMismatch, PartlyApplied):
    pass


_KINDS: dict[tuple[str, type[Error]], type[Error]] = {
    ("invalid_argument", Error): InvalidArgument,
    ("precondition_failed", Error): PreconditionFailed,
    ("cursor_expired", Error): CursorExpired,
    ("quota_exceeded", Error): QuotaExceeded,
    ("fenced", Error): Fenced,
    ("fenced", OutcomeUnknown): _FencedUnknown,
    ("fenced", PartlyApplied): _FencedPartly,
    ("position_mismatch", Error): PositionMismatch,
    ("position_mismatch", OutcomeUnknown): _MismatchUnknown,
    ("position_mismatch", PartlyApplied): _MismatchPartly,
}


def kind_of(reason: str, outcome: type[Error]) -> type[Error]:
    """`outcome` is Error, OutcomeUnknown or PartlyApplied."""
    return _KINDS.get((reason, outcome), outcome)


def with_reason(error: Error, reason: str, message: str) -> Error:
    """Return an error with the same outcome and result."""
    outcome = next(kind for kind in (PartlyApplied, OutcomeUnknown, Error) if isinstance(error, kind))
    other = kind_of(reason, outcome)(reason, message)
    other.result, other.__cause__ = error.result, error
    return other


def closed(unknown: bool = False) -> Error:
    return (OutcomeUnknown if unknown else Error)("closed", "the client is closed")


def refusal(reason: str, message: str, field: str = "", retryable: bool = False) -> common_pb2.ErrorDetail:
    """Describe a failure that the client has found by itself."""
    return common_pb2.ErrorDetail(reason=reason, message=message, field=field, retryable=retryable,
                                  outcome=common_pb2.OUTCOME_NOT_APPLIED)


def invalid(message: str, field: str = "") -> InvalidArgument:
    return InvalidArgument("invalid_argument", message, field)


def check_texts(**texts: object) -> None:
    for field, text in texts.items():
        if not isinstance(text, (str, bytes)):  # protobuf takes both
            raise invalid(f"use a str, not {reprlib.repr(text)}", field)


def entries_of[K, V](entries: Mapping[K, V]) -> Iterable[tuple[K, V]]:
    if not hasattr(entries, "items"):
        raise invalid(f"use a dict, not {reprlib.repr(entries)}", "entries")
    return entries.items()


def from_detail(detail: common_pb2.ErrorDetail, unknown: bool = False) -> Error:
    kind = kind_of(detail.reason, OutcomeUnknown if unknown else Error)
    message = "; ".join(filter(None, (detail.message, detail.hint)))
    if detail.hint.startswith(detail.message):
        message = detail.hint
    if detail.reason == "conflict":
        message = message.replace("--no-feed", "Keyspace.remove_feed")
    if detail.reason == "unauthenticated":
        message = message.replace("--certs-dir", "certs_dir")
    error = kind(detail.reason, message, detail.field)
    if detail.has_ordinal:
        error.ordinal = detail.ordinal
    return error


def node_detail(error: Any) -> common_pb2.ErrorDetail | None:
    """Return what a node has said in a grpc.RpcError."""
    status = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    fields = unknown_fields.UnknownFieldSet(empty_pb2.Empty.FromString(status))
    for index in range(len(fields)):
        field, detail = fields[index], common_pb2.ErrorDetail()
        if field.field_number == _STATUS_DETAILS and any_pb2.Any.FromString(field.data).Unpack(detail):
            return detail
    return None


def tls_hint(message: str) -> str:
    """Return the remedy if the message is that of a refused handshake."""
    text = message.lower().replace("_", " ")
    return next((hint for symptom, hint in _TLS_HINTS.items() if re.search(symptom, text)), "")


def never_connected(error: Any) -> bool:
    return bool(_CONNECT_PREAMBLE.match(error.details() or ""))


def transport_detail(error: Any, address: str) -> common_pb2.ErrorDetail:
    """Describe a grpc.RpcError that no node has sent."""
    cause = printable(_CONNECT_PREAMBLE.sub("", error.details() or ""))
    if status := re.search(r"HTTP proxy returned response code (\d+)", cause):
        cause = _DETOUR_REFUSALS.get(status[1], cause)
    code, message = error.code().name.lower(), f"{address}: {cause}"
    if code in ("permission_denied", "unauthenticated", "unimplemented"):
        reason = "unsupported" if code == "unimplemented" else code
        return common_pb2.ErrorDetail(reason=reason, message=message, outcome=common_pb2.OUTCOME_NOT_APPLIED)
    if hint := tls_hint(message):  # retryable at another node
        return common_pb2.ErrorDetail(reason="unauthenticated", message=message, hint=hint,
                                      outcome=common_pb2.OUTCOME_NOT_APPLIED, retryable=True)
    if code == "deadline_exceeded":
        message = f"{address}: no answer in time"
        return common_pb2.ErrorDetail(
            reason="deadline", message=message, outcome=common_pb2.OUTCOME_UNKNOWN, retryable=True,
            hint="check the endpoints and the cluster's status, or give the Client a longer timeout")
    return common_pb2.ErrorDetail(
        reason="unavailable", message=message, outcome=common_pb2.OUTCOME_UNKNOWN, retryable=True,
        hint="check the endpoints, which are gRPC ports; with TLS, check that ca.crt is the cluster's and "
             "the host is certified")
