"""Batches of reads."""

import reprlib
from typing import Any

from ._api import Api
from ._errors import invalid
from ._operations import Query
from ._reader import Read


class Answer[T]:
    """The result of one query of a ReadBatch."""

    def __init__(self, query: Query[T]) -> None:
        self._query = query
        self._read: Read | None = None
        self._start = 0

    def get(self) -> T:
        """Return the result of the last run, or raise the error of this query."""
        if self._read is None:
            raise invalid("it has not been read; call the batch's run first", "answer")
        return self._query._decode(self._read.checked(self._start, self._start + len(self._query._encoded)))


class ReadBatchCore:
    """The logic of ReadBatch."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._asked: list[Answer[Any]] = []

    def add[T](self, query: Query[T]) -> Answer[T]:
        """Append the result of a method such as get_op. Its answer can be read after run."""
        if not isinstance(query, Query):
            raise invalid(f"use the result of a method such as get_op, not {reprlib.repr(query)}", "query")
        answer = Answer(query)
        self._asked.append(answer)
        return answer

    async def _run(self) -> None:
        asked = list(self._asked)
        queries: list[bytes] = []
        hashes: list[int] = []
        for answer in asked:
            answer._read, answer._start = None, len(queries)
            queries += answer._query._encoded
            hashes += answer._query._hashes
        read = await self._api.read_at(queries, hashes, self._api.connection.deadline())
        for answer in asked:
            answer._read = read
        read.checked()
