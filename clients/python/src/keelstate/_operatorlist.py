"""The logic of operator lists: elements that belong to subtasks and not to keys."""

from collections.abc import Iterable
from typing import Any

from ._api import Api
from ._codecs import Codec, check_codecs
from ._errors import Error, check_texts, invalid
from ._states import several
from ._steps import one_timeout
from .v1 import nonkeyed_pb2 as pb

_MAX_PARALLELISM = 32_768


@one_timeout
async def open_operator_list(api: Api, name: str, elements: Codec[Any], parallelism: int | None,
                             distribution: str) -> pb.NonKeyedInfo:
    """With a parallelism, declare or redistribute the list first."""
    check_codecs(elements=elements)
    check_texts(name=name)
    if distribution not in ("split", "union"):
        raise invalid(f'use "split" or "union", not {distribution!r}', "distribution")
    if parallelism is not None:
        if type(parallelism) is not int or not 1 <= parallelism <= _MAX_PARALLELISM:
            raise invalid(f"use 1 to {_MAX_PARALLELISM} subtasks, not {parallelism!r}", "parallelism")
        await api.write_non_keyed(pb.NonKeyedWriteRequest(
            state=pb.NonKeyedState(name=name, kind=distribution, value_type=elements.type_name),
            op=pb.NON_KEYED_OP_REDISTRIBUTE, parallelism=parallelism))
    request = pb.ListNonKeyedRequest(name=name, freshness=pb.Freshness(linearizable=True))
    info: pb.NonKeyedInfo
    for info in (await api.call("NonKeyed/List", request, pb.ListNonKeyedResponse)).states:
        if info.state.name == name and info.state.kind != "broadcast":
            # The cluster refuses a handle with another type, or with a parallelism that was replaced since.
            info.state.value_type, info.parallelism = elements.type_name, parallelism or info.parallelism
            return info
    raise Error("undeclared_state", f"there is no operator list {name!r}; give a parallelism to declare it")


class OperatorListCore[V]:
    def __init__(self, api: Api, info: pb.NonKeyedInfo, elements: Codec[V]) -> None:
        self._api, self._info, self._elements = api, info, elements

    @property
    def parallelism(self) -> int:
        """The number of subtasks, which are numbered from 0."""
        return self._info.parallelism

    def _address(self, subtask: int) -> dict[str, Any]:
        if type(subtask) is not int or not 0 <= subtask < self.parallelism:
            raise invalid(f"use a number from 0 to {self.parallelism - 1}, not {subtask!r}", "subtask")
        generation = self._info.generation if self._info.HasField("generation") else None
        return {"parallelism": self.parallelism, "subtask": subtask, "generation": generation}

    async def _read(self, **which: Any) -> list[V]:
        era = self._api.connection.eras.current
        request = pb.GetOperatorElementsRequest(state=self._info.state, **which)
        reply = await self._api.call("NonKeyed/GetElements", request, pb.GetOperatorElementsResponse)
        self._api.saw_non_keyed(reply.position, era)
        return list(map(self._elements.decode, reply.elements))

    async def _write(self, op: pb.NonKeyedOp, subtask: int, elements: Iterable[V] = ()) -> int:
        return await self._api.write_non_keyed(pb.NonKeyedWriteRequest(
            state=self._info.state, op=op, elements=map(self._elements.encode, several(elements)),
            **self._address(subtask)))
