"""Passes the events of a streamed run of the OpenAI Agents SDK to the workflow."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, cast


class Events:
    """Reads the library's iterator to its end in a task of its own.

    That iterator awaits its cleanup, which a workflow that leaves its loop early would leave to the garbage collector.
    """

    def __init__(self, result: Any, complete: Callable[[Callable[[], Awaitable[None]]], Any]) -> None:
        self._result, self._original = result, result.stream_events
        self._queue: asyncio.Queue[Any] = asyncio.Queue()
        self._handled = asyncio.Event()  # cleared while the workflow handles an event
        self._handled.set()

        self._task = asyncio.create_task(complete(self._forward))
        self._task.add_done_callback(self._end)
        cast(Any, self._task).of_application = True  # so that a failure that nobody reads is reported

    async def read(self) -> AsyncIterator[Any]:
        while (event := await self._next()) is not None:
            self._handled.clear()
            try:
                yield event
            finally:
                self._handled.set()

        self._queue.put_nowait(None)
        await self._task

    async def _next(self) -> Any:
        try:
            return await self._queue.get()
        except asyncio.CancelledError:
            self._task.cancel()
            await self._task  # it waits for a started call, and raises if that is uncertain
            raise

    async def _forward(self) -> None:
        async with contextlib.aclosing(self._original()) as events:
            try:
                async for event in events:
                    self._queue.put_nowait(event)
                    await asyncio.sleep(0)
                    await self._handled.wait()  # the workflow may answer the event with result.cancel
            except asyncio.CancelledError:
                self._result.cancel()
                raise

    def _end(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            self._result.cancel()
        self._queue.put_nowait(None)
