"""Derives keys and tags from the arguments of a cached function.

Take `find(user_id: int)`, which is called with `42`, with `"42"` and with `"042"`:

* These are *spellings* of one argument. A removal with any of them must reach all three calls.
* A *form* is the text of a spelling in a key: `find(42)` and `find("42")`. A removal lists the usual forms. It cannot
  think of every rare one, so the call with `"042"` also gets the key `find(42)`.
* A *variant* tells the calls with one key apart, so that `42` and `"042"` still have their own results. It is in the
  entry's content type.
"""

import contextlib
import functools
import hashlib
import inspect
import itertools
import re
import string
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, time
from decimal import Decimal
from enum import Enum
from json.encoder import encode_basestring
from pathlib import PurePath
from typing import Any, NamedTuple
from uuid import UUID

from groupcache._arguments import equal_forms, is_numpy_number, stable_form
from groupcache._classes import module_name, signature_of
from groupcache._equal_values import NumberTypes, equal_values, number_types_in
from groupcache._errors import UnstableKeyError
from groupcache._signals import raised_by_signal_handler
from groupcache._spellings import declared_scalar, spellings
from groupcache._values import encode_key

# Longer arguments are hashed, to stay well below the default limit for keys.
_MAX_ARGUMENT_CHARACTERS = 200
_LONG_NUMBER = 10 ** (_MAX_ARGUMENT_CHARACTERS - 1)
# A removal lists every combination of spellings. Later parameters have only that of their declared type.
_MAX_SPELLED_PARAMETERS = 4
# Each key of a removal is work for the nodes. Beyond this number, it names a prefix.
_MAX_LISTED_KEYS = 64
_HASHED = "sha256:"
_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
_UNDECLARED: NumberTypes = frozenset([object])

NumberTypesOf = Callable[[str], NumberTypes]


class Targets(NamedTuple):
    """What a removal names to reach all calls with equal arguments."""

    keys: list[str]
    prefixes: list[str]
    may_miss: bool = False
    """Whether there are other keys, which have no common prefix."""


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

    def accepts(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        try:
            self.bind(args, kwargs)
        except TypeError:
            return False
        return True


class DerivedKey:
    """A key such as `shop.find_user(42)`."""

    def __init__(self, function: Callable[..., Any], names: list[str], type_of: Callable[[str], object]) -> None:
        self.names = names
        self._type_of = type_of
        self._function = _stable_name(function)
        self.prefix = f"{self._function}("

    @functools.cached_property
    def _declared(self) -> list[type | None]:
        """Resolved at the first call, when the names in the annotations are defined."""
        return [declared_scalar(self._type_of(name)) for name in self.names]

    @functools.cached_property
    def _takes_id(self) -> bool:
        return self._declared in ([int], [None])

    def format_simple(self, values: Sequence[Any]) -> str | None:
        """A shortcut for the most common arguments, which have no variant."""
        if len(values) == 1 and type(number := values[0]) is int and self._takes_id and abs(number) < _LONG_NUMBER:
            return f"{self.prefix}{number})"
        parts: list[str] = []
        for value in values:
            declared = self._declared[len(parts)]
            if type(value) is int and (declared is int or declared is None):
                parts.append(str(value))
            elif type(value) is str and declared is None:
                parts.append(encode_basestring(value))
            elif type(value) is UUID and declared is UUID:
                parts.append(f'"{value}"')
            else:
                return None
        return self._join(parts)

    def format(self, arguments: Mapping[str, Any]) -> str:
        return self.format_respelled(arguments)[0]

    def format_respelled(self, arguments: Mapping[str, Any]) -> tuple[str, str]:
        """Returns the key, and the arguments that it spells differently."""
        parts = []
        respelled = ""
        for position, name in enumerate(self.names):
            value = arguments[name]
            form = self._form(name, value)
            if self._declared[position] not in (None, type(value)):
                # No removal would think of a rare spelling, such as "042".
                usual = self._usual_forms(position, value)
                if usual and form not in usual:
                    respelled += f";{name}={form}"
                    form = usual[0]
            parts.append(form)
        return self._join(parts), respelled

    def targets(self, arguments: Mapping[str, Any], types_of: NumberTypesOf) -> Targets:
        given = self._join(self._form(name, arguments[name]) for name in self.names)
        starts = _combine(self._all_forms(at, arguments[name], types_of(name)) for at, name in enumerate(self.names))
        if len(starts[0]) == len(self.names):
            return Targets([given, *map(self._join, starts)], [])
        texts = ("".join(f"{form}," for form in start) for start in starts)
        short = [text for text in texts if len(text) <= _MAX_ARGUMENT_CHARACTERS]
        return Targets([], [self.prefix + text for text in [*short, _HASHED]])

    def mistyped(self, arguments: Mapping[str, Any]) -> list[str]:
        """Returns the parameters whose arguments are no spelling of their declared type."""
        return [name for at, name in enumerate(self.names) if not spellings(self._declared[at], arguments[name])]

    def _all_forms(self, position: int, value: object, types: NumberTypes) -> list[str] | None:
        declared = self._declared[position]
        # A call with another type of number has the key of the declared one.
        types = frozenset([declared]) if declared else number_types_in(value, types)
        forms: list[str] = []
        for spelling in spellings(declared, value)[: None if position < _MAX_SPELLED_PARAMETERS else 1]:
            if (equal := equal_forms(spelling, types, _MAX_LISTED_KEYS)) is None:
                return None
            forms += equal
        return list(dict.fromkeys(forms))

    def _usual_forms(self, position: int, value: object) -> list[str]:
        usual = spellings(self._declared[position], value)
        forms = list(dict.fromkeys(self._form(self.names[position], spelling) for spelling in usual))
        return forms if position < _MAX_SPELLED_PARAMETERS else forms[:1]

    def _form(self, name: str, value: object) -> str:
        try:
            return stable_form(value)
        except (UnstableKeyError, RecursionError) as error:
            cause = "it contains itself, or is nested too deeply" if isinstance(error, RecursionError) else error
            raise UnstableKeyError(
                f"the argument {name!r} of {self._function} cannot be part of a key: {cause}. Pass an id instead, name"
                f" the parts that matter in key=, or use ignore=[{name!r}] if the result does not depend on it"
            ) from None

    def _join(self, parts: Iterable[str]) -> str:
        text = ",".join(parts)
        if len(text) > _MAX_ARGUMENT_CHARACTERS:
            text = _HASHED + hashlib.sha256(encode_key(text)).hexdigest()
        return f"{self.prefix}{text})"


class Template:
    """A key or a tag such as `user:{user_id}` or `team:{user.team_id}`."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._formatter = string.Formatter()
        parts = self._parts = list(self._formatter.parse(text))
        self._fields = [field for _, field, _, _ in parts if field is not None]
        self.names = [re.split(r"[.\[]", field)[0] for field in self._fields]
        self.prefix = parts[0][0] if parts else ""

    def format(self, arguments: Mapping[str, Any]) -> str:
        for field in self._fields:
            value = arguments[field] if field in arguments else self._formatter.get_field(field, (), arguments)[0]
            if type(value) not in (str, int):
                self._check(field, value)
        return self._text.format_map(arguments)

    def targets(self, arguments: Mapping[str, Any], types_of: NumberTypesOf) -> Targets:
        given = self.format(arguments)
        pieces: list[list[str] | None] = []
        for literal, field, spec, conversion in self._parts:
            pieces.append([literal])
            if field is not None:
                value = self._formatter.get_field(field, (), arguments)[0]
                types = types_of(field) if field in arguments else _UNDECLARED
                write = functools.partial(self._write, conversion, (spec or "").format_map(arguments))
                texts, is_complete = _equal_texts(write, value, types)
                pieces.append(list(texts) if is_complete else None)
        starts = _combine(pieces)
        joined = list(map("".join, starts))
        if len(starts[0]) == len(pieces):
            return Targets([given, *joined], [])
        return Targets([], joined) if all(joined) else Targets([given], [], may_miss=True)

    def _write(self, conversion: str | None, spec: str, value: object) -> str:
        return format(self._formatter.convert_field(value, conversion), spec)

    def _check(self, field: str, value: object) -> None:
        if isinstance(value, Enum):
            # Its text depends on the version of Python.
            raise UnstableKeyError(f"{{{field}}} in {self._text!r} is an enum: write {{{field}.value}}")
        if not isinstance(
            value, str | int | float | Decimal | UUID | date | time | PurePath | None
        ) and not is_numpy_number(value):
            raise UnstableKeyError(
                f"{{{field}}} in {self._text!r} is a {type(value).__name__}, but must be a string, a number, a UUID,"
                " a date or a path"
            )


class KeyFunction:
    """A key from a function that takes some of the parameters, by their names."""

    prefix = ""

    def __init__(self, function: Callable[..., str]) -> None:
        self._function = function
        self._signature = signature_of(function)
        self.names = list(self._signature.parameters)
        self._is_positional = Parameters(self._signature).are_positional

    def format(self, arguments: Mapping[str, Any]) -> str:
        if self._is_positional:
            key = self._function(*map(arguments.__getitem__, self.names))
        else:
            bound = self._signature.bind_partial()
            bound.arguments.update((name, arguments[name]) for name in self.names)
            key = self._function(*bound.args, **bound.kwargs)
        if not isinstance(key, str):
            raise UnstableKeyError(f"the key function must return a string, not {type(key).__name__}")
        return key

    def targets(self, arguments: Mapping[str, Any], types_of: NumberTypesOf) -> Targets:
        keys = [self.format(arguments)]
        choices = []
        may_miss = False
        for name in self.names:
            write = functools.partial(self._format_with, arguments, name)
            values, is_complete = _equal_texts(write, arguments[name], types_of(name))
            choices.append(values.values())
            may_miss |= not is_complete
        combinations = itertools.product(*choices)
        for combination in itertools.islice(combinations, 1, _MAX_LISTED_KEYS):
            with unless_rejected():
                keys.append(self.format(dict(zip(self.names, combination, strict=True))))
        return Targets(keys, [], may_miss or next(combinations, None) is not None)

    def _format_with(self, arguments: Mapping[str, Any], name: str, value: object) -> str:
        return self.format({**arguments, name: value})


def _equal_texts(write: Callable[[object], str], value: object, types: NumberTypes) -> tuple[dict[str, object], bool]:
    """Returns the texts of the equal values, each with one of those, and whether there are no others."""
    # isinstance would evaluate a lazy object.
    if not issubclass(type(value), int | float | Decimal | date | time):
        return {write(value): value}, True
    equal = equal_values(value, types)
    texts: dict[str, object] = {}
    for other in equal.listed:
        with unless_rejected():
            texts.setdefault(write(other), other)
    of_examples = set()
    for other in equal.examples:
        with unless_rejected():
            of_examples.add(write(other))
    # A text that is the same for the examples does not depend on how the value is written.
    return texts, len(of_examples) <= 1 and of_examples <= texts.keys()


@contextlib.contextmanager
def unless_rejected() -> Iterator[None]:
    """If a value cannot be written as a key, then no call with it has been cached."""
    try:
        yield
    except Exception as error:
        if raised_by_signal_handler(error):
            raise


def _combine(parts: Iterable[list[str] | None]) -> list[tuple[str, ...]]:
    """Returns the combinations of as many of the first parts as can be listed."""
    starts: list[tuple[str, ...]] = [()]
    for texts in parts:
        if texts is None or len(starts) * len(texts) > _MAX_LISTED_KEYS:
            break
        starts = [(*start, text) for start in starts for text in texts]
    return starts


def _stable_name(function: Callable[..., Any]) -> str:
    name = getattr(function, "__qualname__", None)
    if name is None or name.endswith("<lambda>") or inspect.ismethod(function):
        raise UnstableKeyError(f"{function!r} has no name of its own for its keys: pass key=")
    return f"{module_name(function.__module__)}.{name}"
