"""Finds the SQLAlchemy sessions to which the rows of a result can belong."""

import contextlib
import sys
from collections.abc import Iterable
from typing import Any

from groupcache._classes import dict_values, inherits, slot_values

_ORM = "sqlalchemy.orm"
_ASYNCIO = "sqlalchemy.ext.asyncio"


def find_sessions(arguments: Iterable[object]) -> list[Any]:
    """Looks at the arguments and at their attributes, such as `self.session`."""
    if _ORM not in sys.modules:
        return []
    found = []
    # Entries name sessions by their positions, so all releases must list these last.
    in_slots: list[Any] = []
    for argument in arguments:
        if (session := _as_session(argument)) is not None:
            found.append(session)
        else:
            found += map(_as_session, dict_values(argument))
            in_slots += map(_as_session, slot_values(argument))
    return [session for session in found + in_slots if session is not None]


def _as_session(value: Any) -> Any:
    cls = type(value)
    if inherits(cls, _ORM, "Session"):
        return value
    if inherits(cls, _ASYNCIO, "AsyncSession"):
        return value.sync_session
    if inherits(cls, _ORM, "InstanceState"):
        return value.session
    if inherits(cls, _ORM, "scoped_session") or inherits(cls, _ASYNCIO, "async_scoped_session"):
        # The caller may be outside of any scope, such as Flask's application context.
        with contextlib.suppress(RuntimeError):
            return _as_session(value())
    return None
