"""Keeps the variants of one key apart: versions, shapes of the result, subclasses and similar arguments.

They share the key, so that the removals of every build and release reach all of them. An entry's content type names
its variant and a random generation. A caller that finds another variant reads a second key, which contains that
generation. After a removal the generation is gone, and with it the way to all second keys.

A mark at the end of the generation says that the function has read through no open session beside those in its
arguments. Without it, the entry may lack the changes in any of the caller's sessions.
"""

import base64
import hashlib
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from groupcache import _sources
from groupcache._errors import CodecError
from groupcache._problems import Problems
from groupcache._result_codecs import ResultCodec, StateMissing
from groupcache._routing import sqlalchemy_sessions
from groupcache._shifts import shift_message
from groupcache._signals import raised_by_signal_handler
from groupcache._sources import OtherSessions
from groupcache._typed import Reader
from groupcache._values import encode_key

_CONTENT_TYPE = "application/octet-stream;py="
_ID_BYTES = 9
_NO_OTHER_SESSION = "~"
# The generation makes a second key unique. The start of the first one only helps to recognize it.
_KEPT_KEY_CHARACTERS = 100


@dataclass(slots=True)
class Returned:
    """What the function has returned to this caller."""

    value: Any
    sessions: Sequence[Any]
    other_sessions: OtherSessions
    has_unverified_arguments: bool


@dataclass(slots=True)
class OtherVariant:
    """Takes the place of a value that is not the caller's."""

    suffix: str

    def second_key(self, key: str) -> bytes:
        return encode_key(key[:_KEPT_KEY_CHARACTERS] + self.suffix)


@dataclass(slots=True)
class Rows:
    """Takes the place of a value whose rows have yet to join the caller's sessions."""

    reader: Reader
    content_type: str

    def key_for(self, key: str, sessions: Sequence[Any]) -> bytes:
        """Returns a second key for a caller with another number of sessions, as with an optional one."""
        suffix = f"#{len(set(map(id, sessions)))}.{self.content_type.removeprefix(_CONTENT_TYPE)}"
        return OtherVariant(suffix).second_key(key)


class Uncommitted:
    """Takes the place of a value that may lack the caller's own changes."""


class VariantEntries:
    """The EntryCodec of one variant."""

    def __init__(self, codec: ResultCodec, variant: str, problems: Problems, *, reads_foreign: bool) -> None:
        self._codec = codec
        self._problems = problems
        self._reads_foreign = reads_foreign
        digest = hashlib.sha256(encode_key(f"{codec.shape}\n{variant}")).digest()
        self.variant = base64.urlsafe_b64encode(digest[:_ID_BYTES]).decode()
        self._content_type = f"{_CONTENT_TYPE}{self.variant}."

    def encode_entry(self, returned: Returned, /) -> tuple[bytes, str]:
        if returned.has_unverified_arguments and returned.other_sessions is not OtherSessions.NONE:
            refusal = CodecError(shift_message(self._problems.function))
            self._problems.report("argument", refusal)
            raise refusal
        try:
            data = self._codec.encode(returned.value, returned.sessions)
        except Exception as error:
            if raised_by_signal_handler(error):
                raise
            reason = error if isinstance(error, CodecError) else repr(error)
            refusal = CodecError(
                f"a result of {self._problems.function} cannot be cached: {reason}. Return plain data, dataclasses,"
                " pydantic models or rows, name the class in the return type, or pass a codec such as"
                " Pickle(secret=...)"
            )
            self._problems.report("result", refusal)
            raise refusal from error
        mark = "" if returned.other_sessions is OtherSessions.OPEN else _NO_OTHER_SESSION
        return data, self._content_type + secrets.token_urlsafe(_ID_BYTES) + mark

    def decode_entry(self, data: bytes, content_type: str | None, /) -> Any:
        if content_type is not None:
            if content_type.startswith(self._content_type):
                if content_type[-1] != _NO_OTHER_SESSION and _may_miss_changes():
                    return Uncommitted()
                value = self._codec.decode(data)
                if type(value) is not StateMissing:
                    return Rows(value, content_type) if type(value) is Reader else value
            if content_type.startswith(_CONTENT_TYPE):
                return OtherVariant(f"#{self.variant}.{content_type.rpartition('.')[2]}")
        if not self._reads_foreign:
            raise CodecError("the entry may belong to another version, class or call")
        return Uncommitted() if _may_miss_changes() else self._codec.decode_foreign(data)


def _may_miss_changes() -> bool:
    """An entry that may depend on any session passes that on to the results that contain it."""
    for sources in _sources.running.get():
        sources.passed_on.add(None)
    sessions = sqlalchemy_sessions()
    return sessions is not None and sessions.has_changes()
