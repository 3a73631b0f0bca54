"""The exceptions of the client. Each calls for a different reaction."""

from collections.abc import Mapping
from typing import Any

from groupcache._native import Failure


class CacheError(Exception):
    """The base of all errors of a call."""

    retry_after: float | None = None
    """The seconds for which a node or the source has asked callers to wait."""


class UnavailableError(CacheError, ConnectionError):
    """No node could serve the call. Back off and try again."""


class OverloadedError(CacheError):
    """The cluster or its source is overloaded. Back off and try again."""


class DeadlineExceededError(CacheError, TimeoutError):
    """The call timed out. A write may have been applied."""


class LoaderError(CacheError):
    """The group's loader or the getter of another caller failed, or refused the key."""

    is_about_key: bool = False
    """Whether the source works, and this is its answer about the key, such as 403."""
    http_status: int | None = None
    location: str | None = None
    """The target of a redirect."""


class PartialError(CacheError):
    """Some nodes may still serve the old value. The client repeats the removal in the background."""


class OutcomeUnknownError(CacheError):
    """The write may have been applied, at most once."""


class GroupFullError(CacheError):
    """A group that forbids eviction is full. Nothing was written."""


class OutdatedError(CacheError):
    """The cache knows of a newer source version than that of the Set."""


class NotANumberError(CacheError):
    """The counter is not a 64-bit integer, or would overflow."""


class NotAllowedError(CacheError):
    """The token is missing or unknown, or does not allow the call."""


class UnknownGroupError(CacheError):
    """The cluster has no group of this name."""


class InvalidArgumentError(CacheError, ValueError):
    """A key or a value is over a limit, or this kind of group does not support the call."""


class CodecError(CacheError):
    """A value cannot be encoded or decoded."""


class UnstableKeyError(TypeError):
    """An argument of a cached function would not give the same key in every process."""


class BatchError(CacheError):
    """Some keys of a call with many keys failed."""

    values: Mapping[Any, Any]
    """The values of the other keys."""
    errors: Mapping[Any, Exception]


_BY_KIND: dict[str, type[CacheError]] = {
    "deadline_exceeded": DeadlineExceededError,
    "group_full": GroupFullError,
    "invalid_argument": InvalidArgumentError,
    "loader": LoaderError,
    "not_a_number": NotANumberError,
    "not_allowed": NotAllowedError,
    "outcome_unknown": OutcomeUnknownError,
    "outdated": OutdatedError,
    "overloaded": OverloadedError,
    "partial": PartialError,
    "unavailable": UnavailableError,
    "unknown_group": UnknownGroupError,
}


def exception_for(failure: Failure) -> CacheError:
    error = _BY_KIND.get(failure.kind, CacheError)(failure.message)
    error.retry_after = failure.retry_after
    if isinstance(error, LoaderError):
        error.is_about_key = failure.is_about_key
        error.http_status = failure.http_status
        error.location = failure.location
    return error
