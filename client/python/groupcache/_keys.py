"""Derives keys and tags from the arguments of a cached function.

The format is a stable interface: a removal must find the keys that other processes and releases have written.
"""

import hashlib
import inspect
import re
import string
import sys
from collections.abc import Callable, Iterable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from json.encoder import encode_basestring
from pathlib import PurePath
from typing import Any
from uuid import UUID

from groupcache._codecs import fields_of
from groupcache._errors import UnstableKeyError
from groupcache._values import encode_key

# Longer arguments are hashed, to stay well below the default limit for keys.
_MAX_ARGUMENT_CHARACTERS = 200
_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)


class Parameters:
    """Gives the arguments of a call their names, however they were passed."""

    def __init__(self, signature: inspect.Signature) -> None:
        self._signature = signature
        self._names = signature.parameters.keys()
        self.are_positional = all(parameter.kind in _POSITIONAL for parameter in signature.parameters.values())

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Mapping[str, Any]:
        # Signature.bind takes longer than a hit.
        if self.are_positional:
            if not kwargs and len(args) == len(self._names):
                return dict(zip(self._names, args, strict=True))
            if not args and kwargs.keys() == self._names:
                return kwargs
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return bound.arguments


class DerivedKey:
    """A key such as `shop.find_user(42)`."""

    def __init__(self, function: Callable[..., Any], names: list[str]) -> None:
        self.names = names
        self._function = _stable_name(function)
        self.prefix = f"{self._function}("

    def format(self, arguments: Mapping[str, Any]) -> str:
        return self.format_values(map(arguments.__getitem__, self.names))

    def format_values(self, values: Iterable[object]) -> str:
        parts: list[str] = []
        for value in values:
            try:
                parts.append(_stable_form(value))
            except (UnstableKeyError, RecursionError) as error:
                name = self.names[len(parts)]
                cause = "it contains itself, or is nested too deeply" if isinstance(error, RecursionError) else error
                raise UnstableKeyError(
                    f"the argument {name!r} of {self._function} cannot be part of a key: {cause}. Pass an id instead,"
                    f" or use ignore=[{name!r}] if the result does not depend on it"
                ) from None
        text = ",".join(parts)
        if len(text) > _MAX_ARGUMENT_CHARACTERS:
            text = f"sha256:{hashlib.sha256(encode_key(text)).hexdigest()}"
        return f"{self.prefix}{text})"


class Template:
    """A key or a tag such as `user:{user_id}` or `team:{user.team_id}`."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._formatter = string.Formatter()
        parts = list(self._formatter.parse(text))
        self._fields = [field for _, field, _, _ in parts if field is not None]
        self.names = [re.split(r"[.\[]", field)[0] for field in self._fields]
        self.prefix = parts[0][0] if parts else ""

    def format(self, arguments: Mapping[str, Any]) -> str:
        for field in self._fields:
            value = arguments[field] if field in arguments else self._formatter.get_field(field, (), arguments)[0]
            if type(value) not in (str, int):
                self._check(field, value)
        return self._text.format_map(arguments)

    def _check(self, field: str, value: object) -> None:
        if isinstance(value, Enum):
            # Its text depends on the version of Python.
            raise UnstableKeyError(f"{{{field}}} in {self._text!r} is an enum: write {{{field}.value}}")
        if not isinstance(value, str | int | float | Decimal | UUID | date | time | PurePath | None):
            raise UnstableKeyError(
                f"{{{field}}} in {self._text!r} is a {type(value).__name__}, but must be a string, a number, a UUID,"
                " a date or a path"
            )


def _stable_name(function: Callable[..., Any]) -> str:
    name = getattr(function, "__qualname__", None)
    if name is None or name.endswith("<lambda>") or inspect.ismethod(function):
        raise UnstableKeyError(f"{function!r} has no name of its own for its keys: pass key=")
    module = function.__module__
    # A script has other names in the processes that it spawns, and in those that import it.
    if module in ("__main__", "__mp_main__"):
        script = vars(sys.modules[module])
        if spec := script.get("__spec__"):
            module = spec.name
        elif file := script.get("__file__"):
            module = PurePath(file).stem
    return f"{module}.{name}"


def _stable_form(value: object) -> str:
    if type(value) is int:
        return str(value)
    if isinstance(value, str):
        return encode_basestring(value)
    match value:
        case None | bool():
            return repr(value)
        case int():
            return repr(int(value))
        case float():
            return repr(float(value))
        case Enum():
            return f"{type(value).__name__}({_stable_form(value.value)})"
        case bytes() | bytearray():
            return f"bytes({value.hex()})"
        # Ids and paths are often passed in both forms, and a removal must find either.
        case UUID() | PurePath():
            return encode_basestring(str(value))
        case Decimal():
            return f"decimal({value})"
        case date() | time():
            return f"time({value.isoformat()})"
        case timedelta():
            return f"seconds({value.total_seconds()})"
        case list() | tuple():
            return f"[{','.join(map(_stable_form, value))}]"
        case set() | frozenset():
            return f"set({','.join(sorted(map(_stable_form, value)))})"
        case dict():
            # The items of a subclass may hide a part of it, as those of Django's QueryDict do.
            items = sorted(f"{_stable_form(key)}:{_stable_form(item)}" for key, item in dict.items(value))
            return f"{{{','.join(items)}}}"
    fields = fields_of(value)
    if fields is None:
        raise UnstableKeyError(f"{type(value).__name__} has no form that is the same in every process")
    return f"{type(value).__name__}{_stable_form(fields)}"
