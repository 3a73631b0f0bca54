"""Follows the methods with which a class says how it is copied, for example without a hash that it has cached."""

from collections.abc import Iterator
from types import FunctionType
from typing import Any

from groupcache._errors import CodecError
from groupcache._layouts import Attributes, ImmutableSubclass, Layout

# Their methods copy all attributes, as the layouts do.
_KNOWN_PACKAGES = ("dataclasses", "pydantic", "uuid")
# The result of __reduce__, its state, and the attributes in that.
_REDUCED_DEPTH = 3


def has_copy_methods(cls: type) -> bool:
    return _has_own(cls, "__getstate__", "__setstate__", "__reduce__", "__reduce_ex__")


def has_own_state(cls: type) -> bool:
    return has_copy_methods(cls) and not _has_own(cls, "__reduce__", "__reduce_ex__")


def with_copy_methods(layout: Layout) -> Layout:
    if has_own_state(layout.cls):
        return _OwnState(layout)
    return _Reduced(layout) if has_copy_methods(layout.cls) else layout


def _has_own(cls: type, *names: str) -> bool:
    methods = (getattr(cls, name, None) for name in names)
    return any(
        type(method) is FunctionType and str(method.__module__).partition(".")[0] not in _KNOWN_PACKAGES
        for method in methods
    )


class _Adapted(Layout):
    """Creates the object as another layout does."""

    def __init__(self, layout: Layout) -> None:
        super().__init__(layout.cls)
        self._layout = layout
        self._attributes = Attributes(layout.cls)

    def arguments(self, value: Any) -> Any:
        return self._layout.arguments(value)

    def create(self, arguments: Any) -> Any:
        return self._layout.create(arguments)


class _OwnState(_Adapted):
    """Uses `__getstate__` and `__setstate__`, as pickle does."""

    def shape(self) -> str:
        return f"{self._layout.shape()};getstate"

    def state(self, value: Any) -> list[Any]:
        # Before Python 3.11, object has none.
        return [value.__getstate__() if hasattr(self.cls, "__getstate__") else self._attributes.attributes(value)]

    def fill(self, value: Any, state: list[Any]) -> None:
        (own,) = state
        if own is None:
            return
        if hasattr(self.cls, "__setstate__"):
            value.__setstate__(own)
            return
        # With slots, it is a pair of dicts.
        for attributes in own if type(own) is tuple else [own]:
            self._attributes.fill(value, [dict(attributes or {})])


class _Reduced(_Adapted):
    """`__reduce__` names a constructor, which a hit must not run. So it may leave out no part of the object."""

    def shape(self) -> str:
        return self._layout.shape()

    def state(self, value: Any) -> list[Any]:
        kept = list(_contents(value.__reduce_ex__(4), _REDUCED_DEPTH))
        parts = {name: part for name, part in self._attributes.attributes(value).items() if not name.startswith("__")}
        if isinstance(self._layout, ImmutableSubclass) and not isinstance(value, tuple):
            parts["value"] = self.arguments(value)
        for name, part in parts.items():
            if not any(part is other or _is_equal_scalar(part, other) for other in kept):
                raise CodecError(f"it contains a {self.cls.__name__}, whose __reduce__ leaves out {name!r}")
        return self._layout.state(value)

    def fill(self, value: Any, state: list[Any]) -> None:
        self._layout.fill(value, state)


def _contents(value: Any, depth: int) -> Iterator[object]:
    yield value
    if depth and type(value) in (tuple, list, dict):
        for item in value.values() if type(value) is dict else value:
            yield from _contents(item, depth - 1)


def _is_equal_scalar(one: object, other: object) -> bool:
    return type(one) is type(other) and type(one) in (str, bytes, int, float) and one == other
