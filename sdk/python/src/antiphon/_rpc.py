"""The descriptors that turn each generated RPC into a typed method.

A method takes the fields of its request as keyword arguments. It blocks on a `Client`, and is a
coroutine function on an `AsyncClient`.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Generic, ParamSpec, TypeVar, overload

from ._blocking import Blocking
from ._connection import Caller
from ._model import Model
from ._stream import AsyncStream, Stream

C = TypeVar("C", Caller, Blocking[Caller])
P = ParamSpec("P")
R = TypeVar("R", bound=Model)


class Service(Generic[C]):
    _name: str

    def __init__(self, caller: C) -> None:
        self._caller: C = caller


class Unary(Generic[P, R]):
    def __init__(
        self, name: str, request: Callable[P, Model], response: type[R], repeatable: bool = False
    ) -> None:
        self._name, self._repeatable = name, repeatable
        self._request: Callable[..., Model] = request
        self._response = response

    @overload
    def __get__(self, on: Service[Caller], _: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    @overload
    def __get__(self, on: Service[Blocking[Caller]], _: type) -> Callable[P, R]: ...
    def __get__(self, on: Service[Any] | None, _: type) -> Any:
        if on is None:
            return self
        path, outer = f"{on._name}/{self._name}", on._caller

        async def call(caller: Caller, /, **fields: Any) -> R:
            response = await caller.call(path, self._request(**fields), self._repeatable)
            return self._response.from_json(response)

        if isinstance(outer, Caller):
            return lambda **fields: call(outer, **fields)
        return lambda **fields: outer._thread.run(call(outer._inner, **fields))


class ServerStream(Generic[P, R]):
    def __init__(self, name: str, request: Callable[P, Model], response: type[R]) -> None:
        self._name, self._response = name, response
        self._request: Callable[..., Model] = request

    @overload
    def __get__(
        self, on: Service[Caller], _: type
    ) -> Callable[P, Coroutine[Any, Any, AsyncStream[R]]]: ...
    @overload
    def __get__(self, on: Service[Blocking[Caller]], _: type) -> Callable[P, Stream[R]]: ...
    def __get__(self, on: Service[Any] | None, _: type) -> Any:
        if on is None:
            return self
        path, outer = f"{on._name}/{self._name}", on._caller

        async def start(caller: Caller, /, **fields: Any) -> AsyncStream[R]:
            return await AsyncStream(caller, path, self._request(**fields), self._response)._start()

        if isinstance(outer, Caller):
            return lambda **fields: start(outer, **fields)
        thread = outer._thread
        return lambda **fields: Stream(thread.run(start(outer._inner, **fields)), thread)
