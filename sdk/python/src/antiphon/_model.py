"""The base class of the generated messages, and their protobuf JSON mapping.

A message stores only the fields that were set, and sends only those. Unknown fields in a response
are ignored, so that the SDK works with newer servers.
"""

import base64
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from types import MappingProxyType, UnionType
from typing import Any, Self, dataclass_transform, get_args, get_origin, get_type_hints

Json = dict[str, Any]


@dataclass_transform(kw_only_default=True)
class Model:
    """A protobuf message. A message field that is absent reads as an empty message that is false.

    Members of a `oneof` and `optional` fields are `None` instead.
    """

    __slots__ = ("__dict__", "_absent")

    def __init__(self, **fields: Any) -> None:
        if unknown := fields.keys() - field_types(type(self)).keys():
            raise TypeError(f"{type(self).__name__} has no field {min(unknown)!r}")
        vars(self).update(fields)
        self._absent = False

    def __bool__(self) -> bool:
        return not self._absent

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self._significant() == other._significant()

    def __repr__(self) -> str:
        secrets = getattr(self, "_secrets", ())
        fields = ", ".join(
            f"{name}={'...' if name in secrets else repr(value)}"
            for name, value in self._significant().items()
        )
        return f"{type(self).__name__}({fields})"

    def _significant(self) -> Json:
        """Returns the fields that differ from their default."""
        defaults = vars(type(self))
        return {
            name: list(value) if isinstance(value, tuple) else value
            for name, value in vars(self).items()
            if value or (value is not None and defaults[name] is None)
            if value != defaults[name]
        }

    def to_json(self) -> Json:
        """Returns the message as a JSON object."""
        return {_json_name(name): _encode(value) for name, value in self._significant().items()}

    @classmethod
    def from_json(cls, json: Json) -> Self:
        """Builds a message from a JSON object."""
        values = ((name, it, json.get(_json_name(name))) for name, it in field_types(cls).items())
        return cls(**{name: _decode(it, value) for name, it, value in values if value is not None})


class _Unset:
    """The default of a message field, which each field replaces with its own `_Absent`."""

    def __set_name__(self, owner: type[Model], name: str) -> None:
        setattr(owner, name, _Absent(name))


class _Absent:
    """Builds a field's empty message on access, because its class may be defined later."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, instance: Model | None, owner: type[Model]) -> Any:
        message = field_types(owner)[self._name]()
        message._absent = True
        return message


UNSET: Any = _Unset()
EMPTY: Any = MappingProxyType({})
_FIELD_TYPES: dict[type, dict[str, Any]] = {}


def field_types(message: type) -> dict[str, Any]:
    if message not in _FIELD_TYPES:
        # The empty local namespace keeps a field named `bytes` from hiding the type.
        _FIELD_TYPES[message] = get_type_hints(message, vars(sys.modules[message.__module__]), {})
    return _FIELD_TYPES[message]


@cache
def _json_name(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(word.capitalize() for word in rest)


def _encode(value: Any) -> Any:
    match value:
        case Model():
            return value.to_json()
        case bytes():
            return base64.b64encode(value).decode()
        case Mapping():
            return {key: _encode(item) for key, item in value.items()}
        case list() | tuple():
            return [_encode(item) for item in value]
    return value


def _decode(hint: Any, value: Any) -> Any:
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Sequence:
        return [_decode(arguments[0], item) for item in value]
    if origin is Mapping:
        return {_decode(arguments[0], k): _decode(arguments[1], v) for k, v in value.items()}
    if origin is UnionType:
        return _decode(arguments[0], value)
    if hint is bytes:
        return base64.b64decode(value)
    if hint in (int, float):
        return hint(value)
    return hint.from_json(value) if origin is None and issubclass(hint, Model) else value
