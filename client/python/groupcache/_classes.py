"""Describes classes and annotations in a way that is the same in every process."""

import contextlib
import dataclasses
import functools
import inspect
import sys
import types
import typing
from enum import Enum
from pathlib import PurePath
from typing import Any

from groupcache._signals import raised_by_signal_handler


def module_name(module: str) -> str:
    """A script has other names in the processes that it spawns, and in those that import it."""
    if module in ("__main__", "__mp_main__"):
        script = vars(sys.modules[module])
        if spec := script.get("__spec__"):
            return str(spec.name)
        if file := script.get("__file__"):
            return PurePath(file).stem
    return module


def class_name(cls: type) -> str:
    return f"{module_name(cls.__module__)}:{cls.__qualname__}"


def imported_class(name: str) -> type | None:
    """Never imports, because the name comes from the cache."""
    module, _, path = name.partition(":")
    found: Any = sys.modules.get("__main__" if module == module_name("__main__") else module)
    for part in path.split("."):
        if not issubclass(type(found), type | types.ModuleType):
            return None
        found = vars(found).get(part)
    return found if is_class(found) else None


def is_class(value: object) -> bool:
    # isinstance would evaluate a lazy object.
    return issubclass(type(value), type)


def inherits(cls: type, module: str, base: str) -> bool:
    """Like issubclass, for a library that the application may not use."""
    return issubclass(cls, getattr(sys.modules.get(module), base, ()))


def is_model(cls: type) -> bool:
    return inherits(cls, "pydantic.main", "BaseModel")


def is_named_tuple(cls: type) -> bool:
    return issubclass(cls, tuple) and hasattr(cls, "_fields")


def is_django_row(cls: type) -> bool:
    return inherits(cls, "django.db.models", "Model")


def is_sqlalchemy_row(cls: type) -> bool:
    return hasattr(cls, "_sa_class_manager")


def is_written_in_python(cls: type) -> bool:
    heap_type = 1 << 9
    immutable_type = 1 << 8
    return cls.__flags__ & (heap_type | immutable_type) == heap_type


@functools.lru_cache(maxsize=1024)
def has_plain_dict(cls: type) -> bool:
    """The `__dict__` of a proxy is a property, which evaluates its target."""
    descriptor = next((vars(base)["__dict__"] for base in cls.__mro__ if "__dict__" in vars(base)), None)
    return type(descriptor) in (types.GetSetDescriptorType, types.MemberDescriptorType)


def fields_of(value: Any) -> dict[str, Any] | None:
    """Returns the fields of a dataclass or a pydantic model, and None for other values."""
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(type(value), "__pydantic_fields__"):
        extra = getattr(value, "__pydantic_extra__", None)
        return {name: getattr(value, name) for name in value.__pydantic_fields__} | (extra or {})
    return None


@functools.lru_cache(maxsize=1024)
def slots_of(cls: type) -> dict[str, types.MemberDescriptorType]:
    return {
        name: member
        for base in reversed(cls.__mro__)
        if "__slots__" in vars(base)
        for name, member in vars(base).items()
        if type(member) is types.MemberDescriptorType
    }


def dict_values(value: object) -> list[object]:
    """Returns the attributes in the object's `__dict__`, without running any of its code."""
    cls: type = type(value)
    return list(object.__getattribute__(value, "__dict__").values()) if has_plain_dict(cls) else []


def slot_values(value: object) -> list[object]:
    found = []
    for slot in slots_of(type(value)).values():  # type: ignore[arg-type]
        with contextlib.suppress(AttributeError):
            found.append(slot.__get__(value))
    return found


def signature_of(function: Any) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


def resolve(annotation: object, module: dict[str, Any], classes: dict[str, type]) -> Any:
    """Evaluates an annotation. One with names that only type checkers import says nothing, like a missing one."""
    if annotation is inspect.Signature.empty:
        return Any
    annotated = types.SimpleNamespace(__annotations__={"value": annotation})
    try:
        return typing.get_type_hints(annotated, module, classes, include_extras=True)["value"]
    except Exception as error:
        if raised_by_signal_handler(error):
            raise
        return Any


def alternatives(annotation: Any) -> list[Any]:
    """Returns the members of a union, without aliases and metadata."""
    origin = typing.get_origin(annotation)
    if origin in (typing.Union, types.UnionType):
        return [found for member in typing.get_args(annotation) for found in alternatives(member)]
    if origin is typing.Annotated:
        return alternatives(annotation.__origin__)
    if isinstance(annotation, typing.NewType):
        return alternatives(annotation.__supertype__)
    if type(annotation).__name__ == "TypeAliasType":
        try:
            return alternatives(annotation.__value__)
        except NameError:
            return [Any]
    return [annotation]


class Shape:
    """The structure of a type, down to the names and types of its fields."""

    def __init__(self, annotation: object) -> None:
        self.classes: dict[type, str] = {}
        """All classes that the type names, with their fields."""
        self.has_fields = False
        self.has_any = False
        self._enclosing: list[object] = []
        root = self._describe(annotation)
        self.text = ";".join([root, *sorted(self.classes.values())])

    def _describe(self, annotation: object) -> str:
        return "|".join(sorted(map(self._describe_member, alternatives(annotation))))

    def _describe_member(self, member: Any) -> str:
        origin = typing.get_origin(member)
        if origin is typing.Literal:
            return repr(sorted(map(repr, typing.get_args(member))))
        if origin is not None:
            # An alias can contain itself.
            if any(member is outer for outer in self._enclosing):
                return "..."
            self._enclosing.append(member)
            parts = [self._describe(part) for part in (origin, *typing.get_args(member))]
            self._enclosing.pop()
            return f"[{','.join(parts)}]"
        # BaseModel itself lacks the attributes of a model, and says nothing about the fields.
        if member is Any or not is_class(member) or (is_model(member) and member.__base__ is object):
            self.has_any = True
            return "Any"
        if member not in self.classes:
            self.classes[member] = ""
            enclosing = self._enclosing
            self._enclosing = []
            self.classes[member] = f"{member.__name__}({','.join(self._fields(member))})"
            self._enclosing = enclosing
        return str(member.__name__)

    def _fields(self, cls: Any) -> list[str]:
        if issubclass(cls, Enum):
            return [f"{item.name}={item.value if isinstance(item.value, str | int) else ''}" for item in cls]
        if is_django_row(cls) or is_sqlalchemy_row(cls):
            # Entries list the columns of the rows that they contain.
            return []
        if is_model(cls):
            fields = {name: field.annotation for name, field in cls.__pydantic_fields__.items()}
            fields |= dict.fromkeys(cls.__private_attributes__, Any)
        else:
            fields = dict.fromkeys(getattr(cls, "_fields", ()) if is_named_tuple(cls) else (), Any)
            for base in reversed(cls.__mro__):
                module = getattr(sys.modules.get(base.__module__), "__dict__", {})
                fields |= {name: resolve(found, module, {}) for name, found in _annotations(base).items()}
        self.has_fields |= bool(fields)
        return [f"{name}:{self._describe(annotation)}" for name, annotation in fields.items()]


def _annotations(cls: type) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        from annotationlib import Format, get_annotations

        return get_annotations(cls, format=Format.FORWARDREF)
    return inspect.get_annotations(cls)
