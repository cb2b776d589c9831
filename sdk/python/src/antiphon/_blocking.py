"""The bridge from blocking code to the asyncio implementation.

A blocking client runs an event loop in a thread of its own. Streams and heartbeats therefore
continue while the application is busy, and the blocking classes contain no logic.
"""

import asyncio
import functools
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

A = TypeVar("A")
R = TypeVar("R")
P = ParamSpec("P")


class LoopThread:
    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._stopping = asyncio.Event()
        self._lock = threading.Lock()
        self._is_closed = False
        self._thread = threading.Thread(target=self._serve, name="antiphon", daemon=True)
        self._thread.start()

    def _serve(self) -> None:
        # On exit, the runner cancels the calls that other threads are still waiting for.
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._stopping.wait())

    def run(self, coroutine: Coroutine[Any, Any, R]) -> R:
        with self._lock:
            if self._is_closed:
                coroutine.close()
                raise RuntimeError("the client is closed")
            future = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
        try:
            return future.result()
        finally:
            future.cancel()  # Stops the call after a `KeyboardInterrupt`.

    def close(self, cleanup: Callable[[], Coroutine[Any, Any, None]]) -> None:
        with self._lock:
            if self._is_closed:
                return
            self._is_closed = True
        asyncio.run_coroutine_threadsafe(cleanup(), self._loop).result()
        self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join()


class Blocking(Generic[A]):
    """The blocking form of an asyncio object."""

    def __init__(self, inner: A, thread: LoopThread) -> None:
        self._inner = inner
        self._thread = thread


def blocking(
    method: Callable[Concatenate[A, P], Coroutine[Any, Any, R]],
) -> Callable[Concatenate[Blocking[A], P], R]:
    """Returns the blocking form of an asyncio method, with the same signature and docstring."""

    @functools.wraps(method)
    def call(self: Blocking[A], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._thread.run(method(self._inner, *args, **kwargs))

    return call
