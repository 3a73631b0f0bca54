"""Stores values with their exact types and state, as JSON with type tags. Unlike a pickle, it names no functions.

`None`, booleans, numbers and strings are themselves. Everything else is a list that starts with a tag:

* `["date", 2020, 1, 2]` is a scalar with its parts.
* `["list", arguments, *state]` is an object. For a class of the application, the tag has its name and its shape.
  Attributes are a JSON object. A row has the position of its session among the caller's before its arguments.
* `["ref", 3]` is the fourth object again.
"""

import dataclasses
import hashlib
import json
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from enum import Enum
from typing import Any, cast
from uuid import UUID

from pydantic_core import from_json

from groupcache import _classes, _layouts
from groupcache._copying import with_copy_methods
from groupcache._errors import CodecError
from groupcache._layouts import Layout, Reading, Row
from groupcache._scalars import SCALARS

_PLAIN = frozenset([type(None), bool, int, float, str])
_MAKERS = {cls.__name__: scalar.make for cls, scalar in SCALARS.items()}
# Most rows have a time, and this saves a call.
_FROM_TEXT: dict[str, Callable[[str], Any]] = _MAKERS | {"datetime": datetime.fromisoformat}
_ENCODER = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":"))


class Registry:
    """The classes in the results of one function, by their tags."""

    def __init__(self, declared: Collection[type] = ()) -> None:
        self._declared = declared
        self._tags = {cls: cls.__name__ for cls in _layouts.CONTAINERS}
        self._layouts: dict[str, Layout] = {cls.__name__: _layouts.Container(cls) for cls in _layouts.CONTAINERS}

    def tag(self, cls: type) -> str:
        if cls not in self._tags:
            layout = self._choose_layout(cls)
            tag = f"{_classes.class_name(cls)}@{hashlib.sha256(layout.shape().encode()).hexdigest()[:8]}"
            if self._layouts.setdefault(tag, layout).cls is not cls:
                raise CodecError(f"several classes have the name {cls.__qualname__}: define it once")
            self._tags[cls] = tag
        return self._tags[cls]

    def layout(self, tag: str) -> Layout:
        if tag not in self._layouts:
            name = tag.rpartition("@")[0]
            declared = (cls for cls in self._declared if _classes.class_name(cls) == name)
            cls = next(declared, None) or _classes.imported_class(name)
            if cls is None or self.tag(cls) != tag:
                raise CodecError(f"the class {name} is not imported, or has other fields")
        return self._layouts[tag]

    def _choose_layout(self, cls: type) -> Layout:
        """Whoever can write to the group can have these classes instantiated, so they are limited to data."""
        if cls not in self._declared and any("__call__" in vars(base) for base in cls.__mro__):
            # As an attribute, it could take the place of another object's method.
            raise CodecError(f"it contains a {cls.__name__}, which is callable: name it in the return type")
        if issubclass(cls, Enum):
            return _layouts.EnumMember(cls)
        if _classes.is_django_row(cls):
            from groupcache._django_rows import DjangoRow

            return DjangoRow(cls)
        if _classes.is_sqlalchemy_row(cls):
            from groupcache._sqlalchemy_rows import SqlAlchemyRow

            return SqlAlchemyRow(cls)
        if _classes.class_name(cls) == "numpy:ndarray" or _classes.inherits(cls, "numpy", "generic"):
            return _layouts.Numpy(cls)
        if _classes.inherits(cls, "django.db.models", "QuerySet"):
            raise CodecError("it contains a QuerySet: return a list")
        if hasattr(cls, "get_secret_value"):
            raise CodecError(f"it contains a {cls.__name__}, which all readers of the group could see")
        if _classes.inherits(cls, "sqlalchemy.engine", "Row"):
            raise CodecError("it contains a Row of a query: return row._asdict()")
        if hasattr(cls, "__del__"):
            raise CodecError(f"it contains a {cls.__name__}, which has a finalizer")
        if issubclass(cls, tuple(_layouts.SCALAR_BASES)) and _extends_only_in_python(cls):
            return _layouts.ScalarSubclass(cls)
        if issubclass(cls, UUID) and not _has_only_attributes(cls):
            return _layouts.NativeUuid(cls)
        return with_copy_methods(self._layout_of_attributes(cls))

    def _layout_of_attributes(self, cls: type) -> Layout:
        if issubclass(cls, tuple(_layouts.IMMUTABLE_BASES)):
            return _layouts.ImmutableSubclass(cls)
        if _has_only_attributes(cls):
            if _classes.is_model(cls) and _layouts.Model.fits(cls):
                return _layouts.Model(cls)
            if dataclasses.is_dataclass(cls) or _classes.is_model(cls):
                return _layouts.Attributes(cls)
            if issubclass(cls, UUID) or (cls in self._declared and cls.__module__ != "builtins"):
                return _layouts.PlainObject(cls)
        raise CodecError(f"it contains a {cls.__name__}")


def _has_only_attributes(cls: type) -> bool:
    """A base class written in C, such as dict, has state of its own, and therefore its own __new__."""
    try:
        object.__new__(cls)
    except TypeError:
        return False
    return True


def _extends_only_in_python(cls: type) -> bool:
    return all(_classes.is_written_in_python(base) or base in _layouts.SCALAR_BASES for base in cls.__mro__[:-1])


class Writer:
    """Encodes one value. Equal bytes mean equal types and state."""

    def __init__(self, registry: Registry, sessions: Sequence[Any] = ()) -> None:
        self._registry = registry
        self._sessions = sessions
        self._positions: dict[int, int] = {}
        # Keeps the ids from being reused.
        self._objects: list[object] = []
        self.classes: set[type] = set()
        """The classes in the value, other than those of plain scalars."""

    def write(self, value: object) -> bytes:
        return _ENCODER.encode(self._node(value)).encode("utf-8", "surrogatepass")

    def _node(self, value: object) -> Any:
        cls = type(value)
        if cls in _PLAIN:
            return value
        if type(value) is _layouts.Fields:
            return {str.__str__(name): self._node(item) for name, item in value.items()}
        self.classes.add(cls)
        if scalar := SCALARS.get(cls):
            return [cls.__name__, *map(self._node, scalar.parts(value))]
        if id(value) in self._positions:
            return ["ref", self._positions[id(value)]]
        tag = self._registry.tag(cls)
        layout = self._registry.layout(tag)
        head = [tag, self._session_position(layout, value)] if isinstance(layout, Row) else [tag]
        arguments = self._node(layout.arguments(value))
        self._positions[id(value)] = len(self._objects)
        self._objects.append(value)
        return [*head, arguments, *map(self._node, layout.state(value))]

    def _session_position(self, layout: Row, value: object) -> int | None:
        session = layout.session_of(value)
        if session is None:
            return None
        if session not in self._sessions:
            # A detached copy would load no relationships, and a commit would ignore its changes.
            raise CodecError(
                f"it contains a {type(value).__name__} of an open session that is no argument: pass the session,"
                " name it with session=, or close it"
            )
        return self._sessions.index(session)


def plain_text(value: object) -> str | None:
    """Returns the JSON of a tree of dicts, lists and plain scalars, or None. Equal texts mean equal types and state."""
    containers: list[Any] = [[value]]
    seen = set()
    for container in containers:
        is_object = type(container) is dict and {str}.issuperset(map(type, container))
        if id(container) in seen or not (is_object or type(container) is list):
            return None
        seen.add(id(container))
        containers += [item for item in (container.values() if is_object else container) if type(item) not in _PLAIN]
    return _ENCODER.encode(value)


def _parse(data: bytes) -> Any:
    try:
        return from_json(data)
    except ValueError:
        # This one is slower, but accepts surrogates and deep nesting.
        return json.loads(data)


class Reader:
    """Decodes one value."""

    def __init__(self, registry: Registry, data: bytes, sessions: Sequence[Any] = ()) -> None:
        self._registry = registry
        self._data = data
        self._sessions = sessions
        self._objects: list[object] = []
        self._rows: defaultdict[int | None, list[Any]] = defaultdict(list)
        self._row_readers: dict[str, Callable[[list[Any]], Any]] = {}
        self._last_steps: list[tuple[Callable[[Any, dict[str, Any]], None], Any, dict[str, Any]]] = []
        self.value = self._values([_parse(data)])[0]
        for step, row, attributes in self._last_steps:
            step(row, attributes)
        self.has_saved_rows = bool(self._rows)
        self._rows.pop(None, None)
        # They refer to this object, and a cycle would keep the rows until the next garbage collection.
        self._row_readers.clear()
        self._last_steps.clear()

    def can_attach(self, sessions: Sequence[Any]) -> bool:
        """Returns whether the caller has a separate session for each that the rows were in."""
        known = [sessions[position] for position in self._rows if position is not None and position < len(sessions)]
        return len(set(map(id, known))) == len(self._rows)

    def uses_all(self, sessions: Sequence[Any]) -> bool:
        return len(set(map(id, sessions))) == len(self._rows) and self.can_attach(sessions)

    def attach(self, sessions: Sequence[Any]) -> Any:
        """Returns the value with its rows in the caller's sessions, whose own objects take precedence."""
        groups = [(sessions[position], rows) for position, rows in self._rows.items() if position is not None]
        if not self._sessions and any(self._row_layout.has_any(session, rows) for session, rows in groups):
            return Reader(self._registry, self._data, sessions).attach(sessions)
        for session, rows in groups:
            self._row_layout.add_all(session, rows)
        return self.value

    def _values(self, nodes: list[Any]) -> list[Any]:
        """Converts them in place."""
        for position, node in enumerate(nodes):
            if type(node) is list:
                nodes[position] = self._tagged(node)
            elif type(node) is dict:
                for name, item in node.items():
                    if type(item) is list:
                        node[name] = self._tagged(item)
        return nodes

    def _tagged(self, node: list[Any]) -> Any:
        tag = node[0]
        if tag in self._row_readers:
            return self._row_readers[tag](node)
        if tag in _MAKERS:
            if len(node) == 2 and type(node[1]) is str:
                return _FROM_TEXT[tag](node[1])
            return _MAKERS[tag](*self._values(node[1:]))
        if tag == "ref":
            return self._objects[node[1]]
        layout = self._registry.layout(tag)
        # isinstance is slow for an abstract class.
        if layout.is_row:
            self._row_layout = cast(Row, layout)
            reading = Reading(self._tagged, self._objects, self._sessions, self._rows, self._last_steps)
            self._row_readers[tag] = self._row_layout.reader(reading)
            return self._row_readers[tag](node)
        value = layout.create(self._tagged(node[1]) if type(node[1]) is list else node[1])
        self._objects.append(value)
        # In place, so that each part is freed once it is read, which saves garbage collections.
        del node[:2]
        layout.fill(value, self._values(node))
        return value
