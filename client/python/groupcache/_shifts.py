"""Notices when a decorator may supply an argument, so that the others do not go to the parameters at their positions.

Such a decorator usually copies the signature. With `greet(session, user_id, language="en")`, a call `greet(2, "de")`
then seems to pass 2 as the session, which is not part of the key.
"""

import contextlib
import enum
import functools
import inspect
import typing
from collections.abc import Callable, Collection
from datetime import date, time, timedelta
from numbers import Number
from pathlib import PurePath
from typing import Any
from uuid import UUID

from groupcache._classes import alternatives

_DATA = (type(None), str, bytes, Number, UUID, PurePath, date, time, timedelta, enum.Enum, list, tuple, set, dict)


class Shift(enum.Enum):
    NONE = enum.auto()
    POSSIBLE = enum.auto()
    """An ignored argument is an object of an unexpected class."""
    LIKELY = enum.auto()
    """It is data, such as an id."""


def shift_message(function: str) -> str:
    return (
        f"a call of {function} cannot be cached, because a decorator may supply one of its arguments: put @cached"
        " below that decorator, or else declare the types of the parameters that are not in the key"
    )


class Shifts:
    def __init__(self, signature: inspect.Signature, in_key: Collection[str], type_of: Callable[[str], object]) -> None:
        parameters = list(signature.parameters.values())
        self._positional = [each.name for each in parameters if each.kind <= each.POSITIONAL_OR_KEYWORD]
        self._takes_more = any(each.kind is each.VAR_POSITIONAL for each in parameters)
        last_in_key = max((at for at, each in enumerate(parameters) if each.name in in_key), default=0)
        self._ignored = [
            (position, name)
            for position, name in enumerate(self._positional[:last_in_key])
            if name not in in_key and (position or name not in ("self", "cls"))
        ]
        self._declared = functools.cache(lambda name: alternatives(type_of(name)))

    def of_call(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Shift:
        following = self._positional[len(args) : len(args) + 1]
        has_room = following[0] not in kwargs if following else self._takes_more
        shift = Shift.NONE
        for position, name in self._ignored:
            if has_room and position < len(args) and not self._is_declared(name, type(args[position])):
                if issubclass(type(args[position]), _DATA):
                    return Shift.LIKELY
                shift = Shift.POSSIBLE
        return shift

    def _is_declared(self, name: str, cls: type) -> bool:
        for member in self._declared(name):
            # Not every annotation is a class.
            with contextlib.suppress(TypeError):
                if member not in (Any, object) and issubclass(cls, typing.get_origin(member) or member):
                    return True
        return False
