"""How objects are taken apart and made again, without running their constructors or validators."""

import contextlib
import sys
from abc import ABC, abstractmethod
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Flag
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from groupcache._classes import Shape, slots_of
from groupcache._errors import CodecError
from groupcache._scalars import elements_of

CONTAINERS: list[type] = [list, dict, set, bytearray, deque, OrderedDict, Counter, defaultdict, SimpleNamespace]
# Each returns the value without its subclass, whatever that overrides.
IMMUTABLE_BASES: dict[type, Callable[[Any], object]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: lambda value: bytes(memoryview(value)),
    tuple: lambda value: tuple(tuple.__iter__(value)),
}
# Each returns the class and the arguments for the `__new__` of the base. A datetime is also a date, so it comes first.
SCALAR_BASES: dict[type, Callable[[Any], Any]] = {
    datetime: lambda value: datetime.__reduce_ex__(value, 4),
    time: lambda value: time.__reduce_ex__(value, 4),
    date: date.__reduce__,
    timedelta: timedelta.__reduce__,
    Decimal: Decimal.__reduce__,
}
_set = object.__setattr__
_FACTORIES: list[Any] = [None, list, dict, set, int, float, str, bool, Counter]


class Fields(dict[str, Any]):
    """A part of an object's state that is stored as a JSON object, which is the fastest to read."""


class Layout:
    """The layout of a class. An object is created first and filled later, so that its state can refer to it."""

    is_row = False

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    def shape(self) -> str:
        """Returns what another build must agree on to read the objects."""
        return Shape(self.cls).text

    def arguments(self, value: Any) -> Any:
        return None

    def create(self, arguments: Any) -> Any:
        return object.__new__(self.cls)

    def state(self, value: Any) -> list[Any]:
        return []

    def fill(self, value: Any, state: list[Any]) -> None:
        """Some objects are complete when they are created."""


class Container(Layout):
    """One of CONTAINERS."""

    def arguments(self, value: Any) -> Any:
        if self.cls is defaultdict:
            if value.default_factory not in _FACTORIES:
                raise CodecError("it contains a defaultdict with a function of its own")
            return _FACTORIES.index(value.default_factory)
        return value.maxlen if self.cls is deque else None

    def create(self, arguments: Any) -> Any:
        if arguments is None:
            return self.cls()
        return deque(maxlen=arguments) if self.cls is deque else defaultdict(_FACTORIES[arguments])

    def state(self, value: Any) -> list[Any]:
        if self.cls is SimpleNamespace:
            return [Fields(vars(value))]
        if getattr(value, "__dict__", None):
            raise CodecError(f"it contains a {self.cls.__name__} with attributes")
        if self.cls is set:
            return elements_of(value)
        return [part for item in value.items() for part in item] if isinstance(value, dict) else list(value)

    def fill(self, value: Any, state: list[Any]) -> None:
        if isinstance(value, dict):
            value.update(dict(zip(state[::2], state[1::2], strict=True)))
        elif self.cls is set:
            value.update(state)
        elif self.cls is SimpleNamespace:
            vars(value).update(state[0])
        else:
            value.extend(state)


class EnumMember(Layout):
    def arguments(self, value: Any) -> Any:
        if isinstance(value, Flag):
            return value._value_
        # One that _missing_ has made can have the name of a member.
        if self.cls.__members__.get(value._name_) is not value:
            raise CodecError(f"it contains a {self.cls.__name__} that is none of its members")
        return value._name_

    def create(self, arguments: Any) -> Any:
        return self.cls(arguments) if issubclass(self.cls, Flag) else self.cls[arguments]


class Attributes(Layout):
    """An object whose whole state is in its `__dict__` and its slots, such as a dataclass."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._slots = slots_of(cls)

    def attributes(self, value: Any) -> dict[str, Any]:
        found = dict(getattr(value, "__dict__", {}))
        # Only `Box[int](...)` sets it, and the typing module does not promise to.
        found.pop("__orig_class__", None)
        for name, slot in self._slots.items():
            with contextlib.suppress(AttributeError):
                found[name] = slot.__get__(value)
        return found

    def state(self, value: Any) -> list[Any]:
        return [Fields(self.attributes(value))]

    def fill(self, value: Any, state: list[Any]) -> None:
        attributes = state[0]
        for name, slot in self._slots.items():
            if name in attributes:
                slot.__set__(value, attributes.pop(name))
        if attributes:
            value.__dict__.update(attributes)


class Model(Layout):
    """A pydantic model without slots of its own. Long lists of them are common, and this is faster than Attributes."""

    @staticmethod
    def fits(model: Any) -> bool:
        return not model.__pydantic_root_model__ and all(name.startswith("__pydantic") for name in slots_of(model))

    def state(self, value: Any) -> list[Any]:
        fields = vars(value)
        # Usually the unset fields, which are few.
        difference = sorted(fields.keys() ^ value.__pydantic_fields_set__)
        return [Fields(fields), value.__pydantic_extra__, value.__pydantic_private__, *difference]

    def fill(self, value: Any, state: list[Any]) -> None:
        _set(value, "__dict__", state[0])
        _set(value, "__pydantic_fields_set__", state[0].keys() ^ state[3:])
        _set(value, "__pydantic_extra__", state[1])
        _set(value, "__pydantic_private__", state[2])


@dataclass(frozen=True, slots=True)
class Reading:
    """What the rows of one value share while it is read."""

    convert: Callable[[list[Any]], Any]
    """Reads a node that has a tag."""
    objects: list[object]
    """Each row is appended before its attributes are read."""
    sessions: Sequence[Any]
    """If there are any, their own objects take the place of new ones."""
    saved_rows: defaultdict[int | None, list[Any]]
    """Their states, by the position of their session."""
    last_steps: list[tuple[Callable[[Any, dict[str, Any]], None], Any, dict[str, Any]]]
    """Each is called with its row and the attributes, once all rows have their columns."""


class Row(Attributes, ABC):
    """An object that can belong to a session, which has at most one for each primary key."""

    is_row = True

    @abstractmethod
    def session_of(self, value: Any) -> Any: ...

    @abstractmethod
    def reader(self, reading: Reading) -> Callable[[list[Any]], Any]:
        """Returns a function from a node to its row. It runs once per row, so it must be faster than a query."""

    @abstractmethod
    def has_any(self, session: Any, states: list[Any]) -> bool:
        """Returns whether the session already has an object for any of these rows, which may be of other classes."""

    @abstractmethod
    def add_all(self, session: Any, states: list[Any]) -> None: ...


class PlainObject(Attributes):
    """An object of a class that does not have to declare its fields."""

    def shape(self) -> str:
        constructors = [getattr(vars(base).get("__init__"), "__code__", None) for base in self.cls.__mro__]
        names = {name for code in constructors if code for name in code.co_names}
        return f"{super().shape()}{sorted(names | self._slots.keys())}"

    def state(self, value: Any) -> list[Any]:
        if self.attributes(value):
            return super().state(value)
        raise CodecError(f"it contains a {self.cls.__name__}, which has nothing but its identity")


class ImmutableSubclass(Attributes):
    """A named tuple or a safe string, for example."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._base: Any = next(base for base in IMMUTABLE_BASES if issubclass(cls, base))

    def arguments(self, value: Any) -> Any:
        return IMMUTABLE_BASES[self._base](value)

    def create(self, arguments: Any) -> Any:
        return self._base.__new__(self.cls, arguments)


class ScalarSubclass(Attributes):
    """A subclass of one of SCALAR_BASES that is written in Python."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._base: Any = next(base for base in SCALAR_BASES if issubclass(cls, base))

    def arguments(self, value: Any) -> Any:
        return SCALAR_BASES[self._base](value)[1]

    def create(self, arguments: Any) -> Any:
        return self._base.__new__(self.cls, *arguments)


class NativeUuid(Layout):
    """The UUID of an extension module, such as asyncpg's."""

    def arguments(self, value: Any) -> Any:
        return str(UUID(int=value.int))

    def create(self, arguments: Any) -> Any:
        return self.cls(arguments)


class Numpy(Layout):
    """A scalar or an array."""

    def arguments(self, value: Any) -> Any:
        if value.dtype.kind not in "biufcmMSU":
            raise CodecError(f"it contains numpy data of the type {value.dtype}")
        return (value.dtype.str, value.shape, value.tobytes())

    def create(self, arguments: Any) -> Any:
        numpy = sys.modules["numpy"]
        dtype, shape, data = arguments
        array = numpy.frombuffer(data, dtype).reshape(shape)
        return array.copy() if self.cls is numpy.ndarray else array[()]
