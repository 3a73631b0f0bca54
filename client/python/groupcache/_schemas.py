"""Tells whether pydantic can read a type from JSON without running any code of the application."""

from collections.abc import Iterator
from typing import Any

from groupcache._copying import has_copy_methods

# They have the validators of paths, URLs and IP addresses.
_LIBRARY_MODULES = (
    "ipaddress",
    "pydantic._internal._generate_schema",
    "pydantic._internal._validators",
    "pydantic.networks",
)
# With these, the JSON can lack a field, whose default is then computed.
_OMISSIONS = ("serialization", "serialization_exclude", "serialization_exclude_if")
_LISTS = ("choices", "definitions", "fields", "steps")


def only_restores(core_schema: object) -> bool:
    # A type with undefined names has a placeholder.
    if not isinstance(core_schema, dict):
        return False
    parts = list(_parts(core_schema))
    may_omit = any(part.get("init") is False or any(map(part.get, _OMISSIONS)) for part in parts)
    return not any(_runs_application(part) or (may_omit and "default_factory" in part) for part in parts)


def _runs_application(part: dict[str, Any]) -> bool:
    if part.get("post_init") or part.get("custom_init") or callable(part.get("discriminator")):
        return True
    function = part.get("function")
    if isinstance(function, dict):
        return getattr(function["function"], "__module__", None) not in _LIBRARY_MODULES
    cls = part.get("cls", function)
    if cls is None or part.get("type") in ("enum", "is-instance", "typed-dict"):
        return False
    # The constructor of a named tuple is generated, unlike that of its subclass.
    has_usual_constructor = cls.__new__ is object.__new__ or "_fields" in getattr(cls, "__dict__", ())
    return not has_usual_constructor or has_copy_methods(cls)


def _parts(schema: object) -> Iterator[dict[str, Any]]:
    # A dataclass also lists the names of its fields.
    if not isinstance(schema, dict):
        return
    yield schema
    for name, value in schema.items():
        if name in _LISTS or (name.endswith("schema") and isinstance(value, list)):
            for member in value.values() if isinstance(value, dict) else value:
                # A member of a union can have a label.
                yield from _parts(member[0] if isinstance(member, tuple) else member)
        elif name.endswith("schema"):
            yield from _parts(value)
