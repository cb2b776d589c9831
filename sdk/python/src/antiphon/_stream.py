"""A stream of events that a background task reads, and resumes when it breaks."""

import asyncio
from collections.abc import Iterable
from typing import Generic, Self, TypeVar

from ._blocking import LoopThread
from ._connection import Caller, cancel
from ._model import Json, Model

E = TypeVar("E", bound=Model)

# The SDK stops reading while this many events wait for the application. If the server then ends
# the stream, it is resumed like any other.
BUFFERED_EVENTS_MAX = 1024


class AsyncStream(Generic[E]):
    """An asynchronous iterator of events. Leaving an `async with` block disconnects it."""

    def __init__(self, caller: Caller, path: str, request: Model, event: type[E]) -> None:
        self._caller, self._path, self._request, self._event = caller, path, request, event
        self._events: asyncio.Queue[E | None] = asyncio.Queue()
        self._has_room = asyncio.Event()
        self._started = asyncio.Event()
        self._error: BaseException | None = None
        self._is_complete = False

    async def _start(self) -> Self:
        """Starts reading, and waits for the first response."""
        self._task = self._caller.connection.spawn(self._run())
        self._task.add_done_callback(self._finish)
        try:
            await self._started.wait()
        except asyncio.CancelledError:
            self._task.cancel()
            raise
        if self._error and self._events.qsize() == 1:  # Only the end marker is queued.
            raise self._error
        return self

    async def _run(self) -> None:
        await self._caller.follow(self._path, self._first_request, self._receive)

    def _finish(self, task: asyncio.Task[None]) -> None:
        self._error = None if task.cancelled() else task.exception()
        self._events.put_nowait(None)
        self._started.set()

    async def _receive(self, response: Json) -> bool:
        # Nothing is awaited between updating the resume state and queueing the events.
        for event in self._translate(self._event.from_json(response)):
            self._events.put_nowait(event)
        self._started.set()
        while self._events.qsize() >= BUFFERED_EVENTS_MAX:
            self._has_room.clear()
            await self._has_room.wait()
        return not self._is_complete

    def _first_request(self) -> Model:
        """Returns the request that opens or resumes the stream."""
        return self._request

    def _translate(self, event: E) -> Iterable[E]:
        """Updates the resume state with a response, and returns the events to deliver for it."""
        return [event]

    async def receive(self, timeout: float | None = None) -> E | None:
        """Returns the next event, or `None` if the stream has ended.

        Raises `TimeoutError` after `timeout` seconds, and the stream remains usable. Raises
        `AntiphonError` if the stream cannot be resumed.
        """
        async with asyncio.timeout(timeout):
            event = await self._events.get()
        self._has_room.set()
        if event is None:
            self._events.put_nowait(None)
            if self._error:
                raise self._error
        return event

    async def disconnect(self) -> None:
        """Stops the stream. It neither closes a conversation nor logs an agent out."""
        await cancel(self._task)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> E:
        if (event := await self.receive()) is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.disconnect()


class Stream(Generic[E]):
    """An iterator of events. Leaving a `with` block disconnects it."""

    def __init__(self, inner: AsyncStream[E], thread: LoopThread) -> None:
        self._stream, self._thread = inner, thread

    def receive(self, timeout: float | None = None) -> E | None:
        """Returns the next event, or `None` if the stream has ended. See `AsyncStream.receive`."""
        return self._thread.run(self._stream.receive(timeout))

    def disconnect(self) -> None:
        """Stops the stream. It neither closes a conversation nor logs an agent out."""
        self._thread.run(self._stream.disconnect())

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> E:
        if (event := self.receive()) is None:
            raise StopIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.disconnect()
