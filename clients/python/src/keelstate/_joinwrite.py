"""A join's write as a mutation for any batch, such as an owner's, and the delivery of its rows."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ._batch import BatchCore
from ._errors import invalid
from ._intercept import NO_JOINS, refuse_in_function
from ._join import JoinCore, JoinDecodeError, JoinRow, page_key
from ._joinsend import TICKET_BYTES, JoinKey, JoinRecord, Ticket
from ._states import namespace_of
from .v1 import state_pb2 as pb

_WRITES_AT_ONCE = 1000


@dataclass(frozen=True)
class JoinWrite:
    """Commit `op` in a batch, and then pass this to Join.deliver."""

    op: pb.Mutation


def prepare[K, L, R](join: JoinCore[K, L, R], record: JoinRecord) -> JoinWrite:
    join._check_record(record)
    return JoinWrite(JoinKey(record._cell).mutation(
        op=pb.MUTATION_OP_JOIN, value=os.urandom(TICKET_BYTES), records=[record._wire]))


async def deliver[K, L, R](join: JoinCore[K, L, R], emit: Callable[[JoinRow[K, L, R]], object],
                           writes: Sequence[JoinWrite]) -> None:
    """Report the first row that cannot be decoded after the others are delivered."""
    if not callable(emit):
        raise invalid("use a function that takes a JoinRow, and then the writes", "emit")
    if not all(isinstance(write, JoinWrite) and write.op.state == join._state._id for write in writes):
        raise invalid("one is not of this join; make them with the join's prepare", "writes")
    api, era = join._api, join._api.connection.eras.current
    refuse_in_function(api, NO_JOINS)
    undecoded: JoinDecodeError | None = None
    for start in range(0, len(writes), _WRITES_AT_ONCE):
        some = [(write.op, Ticket(write.op.value, era, 0)) for write in writes[start:start + _WRITES_AT_ONCE]]
        delivered = BatchCore(api)
        try:
            for (op, ticket), page in zip(some, await _pages(join, some)):
                while page.found:
                    more, error = await join._emit_whole_page(op, page.value, emit)
                    undecoded, ticket.page = undecoded or error, ticket.page + 1
                    page = (await _pages(join, [(op, ticket)]))[0] if more else pb.Answer()
                if ticket.page:
                    state = join._state.namespace(namespace_of(op))
                    pages = [page_key(ticket, number) for number in range(ticket.page)]
                    delivered.add(state.remove_op(state._keys.decode(op.key), *pages))
        except Exception:  # emit may raise anything
            await delivered._commit()
            raise
        await delivered._commit()
    if undecoded:
        raise undecoded


async def _pages[K, L, R](join: JoinCore[K, L, R],
                          writes: list[tuple[pb.Mutation, Ticket]]) -> list[pb.Answer]:
    """Read the next page of each write."""
    api = join._api
    queries = [pb.Query(state=op.state, kind=pb.QUERY_KIND_GET, key=op.key,
                        namespace=op.namespace if op.HasField("namespace") else None,
                        user_key=page_key(ticket, ticket.page)).SerializeToString() for op, ticket in writes]
    hashes = await api.hashes([(op.state, op.key) for op, _ in writes])
    return (await api.read_at(queries, hashes, api.connection.deadline())).checked()
