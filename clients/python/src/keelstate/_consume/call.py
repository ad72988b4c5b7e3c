"""Answers the reads of a function, and collects its writes with the conditions under which they are right."""

from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import TYPE_CHECKING, NoReturn

from greenlet import getcurrent

from .._api import Api
from .._errors import Error, invalid
from .._keygroups import key_hashes
from .._waiting import LoopWaiter, Waiter, run
from .._wire import VARINT, fields, tag
from ..v1 import state_pb2 as pb
from .batch import Key, Task
from .view import PLAIN, Known, Place, State, View, Write

if TYPE_CHECKING:
    from .runner import Runner

_GET = pb.Query(kind=pb.QUERY_KIND_GET).SerializeToString()
_ABSENT, _NULL, _EQUAL, _VERSION = (pb.Precondition(kind=kind).SerializeToString() for kind in (
    pb.PRECONDITION_KIND_ABSENT, pb.PRECONDITION_KIND_NULL, pb.PRECONDITION_KIND_EQUAL,
    pb.PRECONDITION_KIND_VERSION))
_EQUAL += tag(pb.Precondition.VALUE_FIELD_NUMBER)
_VERSION += VARINT[pb.Precondition.VERSION_FIELD_NUMBER << 3]


class Abandoned(BaseException):
    """Ends a function whose batch will not be stored. It passes the function's `except Exception`."""


class Call:
    """The _intercept.Call of the functions that one greenlet runs."""

    __slots__ = ("_runner", "_api", "_greenlet", "_key", "_task", "_misuse")

    def __init__(self, runner: Runner) -> None:
        self._runner, self._api, self._greenlet = runner, runner.store.api, getcurrent()
        self._misuse: Error | None = None

    def run(self, key: Key, task: Task) -> None:
        self._key, self._task, self._misuse = key, task, None
        result = task.run(key)
        if result is not None and isinstance(result, (CoroutineType, GeneratorType, AsyncGeneratorType)):
            self.refuse("nothing would run what the function has returned; use one without async or yield")
        if self._misuse:
            raise self._misuse

    def refuse(self, remedy: str) -> NoReturn:
        self._misuse = self._misuse or invalid(remedy)
        raise self._misuse

    def takes(self, api: Api) -> bool:
        if api is not self._api:
            run(api.router.ready(Waiter(), api.connection.deadline()))
            if api.connection.paths.cluster != self._api.connection.paths.cluster:
                return False
            if isinstance(api.waiter, LoopWaiter):
                self.refuse("a consumer's function cannot use keelstate.aio; use the blocking handles")
        if getcurrent() is not self._greenlet:
            self.refuse("use the handles in the consumer's function itself, not in a thread that it starts")
        return True

    def write(self, mutation: pb.Mutation) -> None:
        view, op = self._view(mutation.state, mutation.key), mutation.op
        if view is None or op == pb.MUTATION_OP_JOIN or op == pb.MUTATION_OP_WATERMARK:
            self.refuse("a function writes only under the key of its record or timer, and not to a join; for "
                        "another key, produce to a topic that has it, and consume that")
        if op == pb.MUTATION_OP_TIMER_CONSUME:
            self.refuse("a timer is consumed together with its function's writes; leave consume out")
        if op == pb.MUTATION_OP_TIMER_SET:
            if view.state.id not in self._runner.timers:
                self.refuse(f"the timers {view.state.name} would never fire; add their function to on_timer")
            mutation.partition = self._task.partition
        elif view.state.in_event_time and self._task.time_ms is not None:
            if not mutation.HasField("event_time_ms"):
                mutation.event_time_ms = self._task.time_ms
        if view.write(op, mutation):
            self._key.mutations.append(mutation)

    def put(self, state: int, key: bytes, namespace: pb.Namespace | None, value: bytes) -> None:
        view = self._view(state, key)
        if view is None or view.state.in_event_time or type(value) is not bytes:
            op = pb.MUTATION_OP_VALUE_PUT
            self.write(pb.Mutation(op=op, state=state, key=key, namespace=namespace, value=value))
        elif put := view.put(key, namespace, value):
            self._key.mutations.append(put)

    def get(self, state: int, key_type: str, key: bytes, namespace: pb.Namespace | None) -> bytes | None:
        if view := self._view(state, key):
            found, _, value = self._get_own(view, PLAIN if namespace is None else (namespace.value, b""))
            return value if found else None
        query = pb.Query(state=state, kind=pb.QUERY_KIND_GET, key=key, namespace=namespace)
        answer = self._runner.fetch(query.SerializeToString(), key_hashes(key_type)[key])
        return answer.value if answer.found else None

    def read(self, queries: list[bytes], hashes: list[int]) -> list[pb.Answer]:
        own = [self._read_own(pb.Query.FromString(query)) for query in queries]
        others = iter(self._runner.fetch_all(
            [(query, at) for query, at, answer in zip(queries, hashes, own) if answer is None]))
        return [next(others) if answer is None else answer for answer in own]

    def pages(self, query: pb.Query) -> Iterator[pb.Answer]:
        view, task = self._view(query.state, query.key), self._task
        writes = list(view.writes) if view else []
        at = key_hashes(self._state(query.state).key_type)[query.key]
        while True:
            if view:
                page = self._read_tentative(view, query.SerializeToString(), writes)
            else:
                page = self._runner.fetch(query.SerializeToString(), at)
            yield page
            if not page.next:
                return
            if self._task is not task or getcurrent() is not self._greenlet:
                raise invalid("the function has returned; use its iterators only while it runs")
            query.cursor = page.next

    def _state(self, state: int) -> State:
        return self._runner.states.get(state) or self._runner.look_up(state)

    def _view(self, state: int, key: bytes) -> View | None:
        """Return None for another key than the task's, and for a state that has no part in transactions."""
        if key != self._key.data:
            return None
        view = self._key.views.get(state)
        if view is None and (declared := self._state(state)).takes_part:
            view = self._key.views[state] = View(declared)
        return view

    def _read_own(self, query: pb.Query) -> pb.Answer | None:
        """Answer a query if it is of the task's key (TN2)."""
        if (view := self._view(query.state, query.key)) is None:
            return None
        is_point = query.kind == pb.QUERY_KIND_CONTAINS and view.state.has_points and not view.opaque
        if query.kind != pb.QUERY_KIND_GET and not is_point:
            return self._read_tentative(view, query.SerializeToString(), view.writes)
        namespace = query.namespace.value if query.HasField("namespace") else None
        found, null, value = self._get_own(view, (namespace, query.user_key))
        return pb.Answer(found=found, null=null, value=value)

    def _get_own(self, view: View, at: Place) -> Known:
        if known := view.known.get(at):
            return known
        (namespace, user_key), state, key = at, view.state, self._key.data
        cell = state.query_head + VARINT[len(key)] + key
        if namespace is not None:
            cell += pb.Query(namespace=pb.Namespace(value=namespace)).SerializeToString()
        query = cell + _GET
        if state.is_map:
            query += pb.Query(user_key=user_key).SerializeToString()
            cell += pb.Precondition(has_user_key=True, user_key=user_key).SerializeToString()
        if state.has_points and not view.opaque:
            known, condition = self._read_point(state, query, at)
            self._key.conditions[cell + condition] = None
        else:
            answer = self._read_tentative(view, query, view.writes)
            known = answer.found, answer.null, answer.value
        view.known[at] = known
        return known

    def _read_point(self, state: State, query: bytes, at: Place) -> tuple[Known, bytes]:
        """Return a value or map entry that the batch has not used yet, and the fields of its condition.

        What an unsettled batch writes is taken for stored, on the condition that it will be. So a busy key
        does not stop the pipeline.
        """
        known, version = None, 0
        for earlier in self._unsettled(state):
            if earlier.opaque or state.in_event_time:  # a late write is expired at once
                self._runner.must_settle = True
                break
            if known := earlier.known.get(at):
                break
        if known is None:
            answer = self._runner.fetch(query, self._key.group)
            known, version = (answer.found, answer.null, answer.value), answer.version
        found, null, value = known
        if null or not found:
            return known, _NULL if found else _ABSENT
        return known, _VERSION + VARINT[version] if version else _EQUAL + VARINT[len(value)] + value

    def _read_tentative(self, view: View, query: bytes, writes: list[Write]) -> pb.Answer:
        """Have the shard answer as if some writes had been applied."""
        if self._unsettled(view.state):
            self._runner.must_settle = True
        mutations = fields(pb.Tentative.MUTATIONS_FIELD_NUMBER, [w.SerializeToString() for w in writes])
        query += fields(pb.Query.TENTATIVE_FIELD_NUMBER, [b"".join(mutations)])[0]
        answer = self._runner.fetch(query, self._key.group)
        unchanged = pb.Precondition(state=view.state.id, key=self._key.data, value=answer.read_set,
                                    kind=pb.PRECONDITION_KIND_UNCHANGED)
        self._key.conditions[unchanged.SerializeToString()] = None
        return answer

    def _unsettled(self, state: State) -> list[View]:
        """Return the views of the key whose writes have no result yet, newest first."""
        views = []
        for batch in reversed(self._runner.host.unsettled):
            if (key := batch.get(self._key.data)) and (view := key.views.get(state.id)) and view.writes:
                views.append(view)
        return views
