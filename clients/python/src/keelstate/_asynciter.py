"""The iterators of the asyncio client."""

import asyncio
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import suppress
from typing import Any

from ._errors import Error


async def _next_page[T](pages: AsyncGenerator[Iterable[T]]) -> Iterable[T] | None:
    return await anext(pages, None)


def _mark_retrieved(task: asyncio.Task[Any]) -> None:
    """The error of a page that nobody asks for again is not worth a log line."""
    if not task.cancelled():
        task.exception()


class AsyncItems[T](AsyncGenerator[T]):
    """Yields the items of pages. A cancelled wait for the next one loses nothing, and may be repeated.

    A cancellation would end a plain generator, which then looks complete. So a task of its own reads each
    page, and the next call takes up the wait for it.
    """

    def __init__(self, pages: AsyncGenerator[Iterable[T]]) -> None:
        self._pages = pages
        self._items: Iterator[T] = iter(())
        self._reading: asyncio.Task[Iterable[T] | None] | None = None
        self._awaited = False

    async def __anext__(self) -> T:
        self._check_idle()
        while True:
            try:
                for item in self._items:
                    return item
                page = await self._page()
            except Exception:
                await self.aclose()
                raise
            if page is None:
                raise StopAsyncIteration
            self._items = iter(page)

    async def _page(self) -> Iterable[T] | None:
        if self._reading is None:
            self._reading = asyncio.create_task(_next_page(self._pages))
            self._reading.add_done_callback(_mark_retrieved)
        await self._wait(self._reading)
        read, self._reading = self._reading, None
        if read.cancelled():
            raise Error("closed", "the iterator's own task was cancelled, as at the end of an event loop; "
                        "make a new iterator")
        return read.result()

    async def _wait(self, task: asyncio.Task[Any]) -> None:
        self._awaited = True
        try:
            if not task.done():
                await asyncio.wait([task])  # this does not pass a cancellation on
        finally:
            self._awaited = False

    def _check_idle(self) -> None:
        if self._awaited:
            raise RuntimeError("another task is waiting for this iterator")

    async def asend(self, value: None) -> T:
        return await self.__anext__()

    async def athrow(self, *exception: Any) -> T:
        await self.aclose()
        raise exception[1] if len(exception) > 1 and isinstance(exception[1], BaseException) else exception[0]

    async def aclose(self) -> None:
        self._check_idle()
        self._items = iter(())
        if self._reading is not None:
            self._reading.cancel()
            await self._wait(self._reading)
            self._reading = None
        await self._pages.aclose()

    def __del__(self) -> None:
        """The event loop closes the pages once no task holds them."""
        if self._reading is not None:
            with suppress(RuntimeError):  # the loop is closed
                self._reading.get_loop().call_soon_threadsafe(self._reading.cancel)
