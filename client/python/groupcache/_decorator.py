"""Turns a function or a coroutine function into a cached one."""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

from groupcache._caller_sessions import find_sessions
from groupcache._classes import is_class, resolve, signature_of
from groupcache._codecs import Codec
from groupcache._entries import OtherVariant, Returned, Rows, Uncommitted, VariantEntries
from groupcache._function_calls import call, call_async
from groupcache._function_keys import Definitions, FunctionKeys, Variant
from groupcache._handle import Handle
from groupcache._keys import Template
from groupcache._problems import Problems
from groupcache._result_codecs import ResultCodec, choose_codec
from groupcache._routing import sqlalchemy_sessions
from groupcache._sources import OtherSessions, Sources
from groupcache._values import Loaded, T, encode_key
from groupcache._writes import invalidate, invalidate_async

# Most functions have one variant. Others are made again when they are needed.
_KEPT_VARIANTS = 128
# The first of them can hold another build's entry that lacks the result's state.
_MAX_SECOND_KEYS = 2
_WRAPPERS = frozenset([Returned, Rows, OtherVariant, Uncommitted])
_UNUSABLE = object()

P = ParamSpec("P")
Q = ParamSpec("Q")
Result_co = TypeVar("Result_co", covariant=True)
Removal_co = TypeVar("Removal_co", covariant=True)


class CachedFunction(Protocol[P, Result_co, Removal_co]):
    """A function from `Client.cached`. If it is a coroutine function, its removals must be awaited too."""

    __name__: str

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Result_co: ...

    def __wrapped__(self, *args: P.args, **kwargs: P.kwargs) -> Result_co:
        """Calls the function without the cache."""

    def remove(self, *args: object, **kwargs: object) -> Removal_co:
        """Invalidates one result in all processes. It takes only the arguments that are part of the key."""

    def remove_all(self) -> Removal_co:
        """Invalidates all results, by the common prefix of their keys."""

    def key(self, *args: object, **kwargs: object) -> str:
        """Returns the key that `remove` would invalidate."""

    @overload
    def __get__(self, instance: None, owner: type, /) -> CachedFunction[P, Result_co, Removal_co]: ...

    @overload
    def __get__(
        self: CachedFunction[Concatenate[Any, Q], Result_co, Removal_co], instance: object, owner: type, /
    ) -> CachedFunction[Q, Result_co, Removal_co]: ...


@dataclass(frozen=True)
class Decorator:
    handle: Handle[Any]
    codec: Codec[Any] | None
    ttl: float | None
    tags: list[Template] | Callable[[Any], Iterable[str]]
    key: Template | Callable[..., str] | None
    ignore: list[str]
    version: str | int | None
    session: Callable[[], Any] | None
    definitions: Definitions

    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: Callable[P, Coroutine[Any, Any, T]], /
    ) -> CachedFunction[P, Coroutine[Any, Any, T], Coroutine[Any, Any, None]]: ...

    @overload
    def __call__(self, function: Callable[P, T], /) -> CachedFunction[P, T, None]: ...

    def __call__(self, function: Callable[..., Any], /) -> Any:
        if isinstance(function, staticmethod | classmethod | property):
            raise TypeError(f"put @{type(function).__name__} above @cached")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a generator cannot be cached: return a list")
        # Annotations can name classes that are local to the code that applies the decorator.
        classes = {name: value for name, value in sys._getframe(1).f_locals.items() if is_class(value)}
        cached = _Cached(self, function, classes)
        # A real function works as a method, can be pickled, and tells frameworks whether to await it.
        wrap = _wrap_coroutine if inspect.iscoroutinefunction(function) else _wrap_blocking
        return wrap(cached, function)


class _Cached:
    """The keys, the tags and the codec of one function."""

    def __init__(self, options: Decorator, function: Callable[..., Any], classes: dict[str, type]) -> None:
        self._options = options
        self.handle = options.handle
        self._signature = signature_of(function)
        module = getattr(inspect.unwrap(function), "__globals__", {})
        self._resolve = functools.partial(resolve, module=module, classes=classes)
        self._problems = Problems(getattr(function, "__qualname__", type(function).__name__), strict=self.handle.strict)
        self.keys = FunctionKeys(function, options.key, options.ignore, self._resolve, self._problems)
        names = self._signature.parameters
        in_tags = [] if callable(options.tags) else [name for tag in options.tags for name in tag.names]
        for name in [*options.ignore, *self.keys.names, *in_tags]:
            if name not in names:
                raise ValueError(f"{name!r} in key, tags or ignore is not among the parameters {list(names)}")
        self._definition = self.keys.distinguish(options.definitions, self.handle.group)
        self.may_have_sessions = bool(options.ignore or options.key or options.session)
        self._parameter_count = len(names)
        self.handle_of = functools.lru_cache(maxsize=_KEPT_VARIANTS)(self._make_handle)

    @functools.cached_property
    def _codec(self) -> ResultCodec:
        """Made at the first call, when the names in the return annotation are defined."""
        return choose_codec(
            self._options.codec,
            self._resolve(self._signature.return_annotation),
            has_own_key=self._options.key is not None,
            has_version=self._options.version is not None,
        )

    def _make_handle(self, variant: Variant) -> Handle[Any]:
        version = self._options.version
        text = repr((version, self._definition, variant.text))
        reads_foreign = version is None and not self._definition and not variant.is_ambiguous
        entries = VariantEntries(self._codec, text, self._problems, reads_foreign=reads_foreign)
        return replace(self.handle, entries=entries)

    def session_holders(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Sequence[object]:
        """Their order does not depend on how the arguments were passed."""
        holders: Sequence[object] = args
        if kwargs or len(args) != self._parameter_count:
            arguments = self.keys.parameters.bind(args, kwargs)
            holders = [*map(arguments.__getitem__, self._signature.parameters), *args, *kwargs.values()]
        return holders if self._options.session is None else [self._options.session(), *holders]

    def loaded(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], holders: Iterable[object], sources: Sources, value: object
    ) -> Loaded[Returned]:
        tags = self._options.tags
        followed = sqlalchemy_sessions()
        others = followed.other_sessions(sources, holders) if followed else OtherSessions.NONE
        returned = Returned(value, find_sessions(holders), others, self.keys.may_be_shifted(args, kwargs))
        if callable(tags):
            return Loaded(returned, self._options.ttl, tags(value))
        arguments = self.keys.parameters.bind(args, kwargs)
        return Loaded(returned, self._options.ttl, [tag.format(arguments) for tag in tags])

    def count_direct_run(self, unusable: object) -> None:
        if type(unusable) is Uncommitted:
            self.handle.stats.bypasses += 1
            self.handle.stats.getter_calls += 1
        else:
            self.handle.stats.uncacheable += 1


def _unwrap(result: object, sessions: Sequence[Any]) -> Any:
    if type(result) is Returned:
        return result.value
    if type(result) is Rows and result.reader.can_attach(sessions):
        return result.reader.attach(sessions)
    return _UNUSABLE if type(result) in _WRAPPERS else result


def _wrap_blocking(cached: _Cached, function: Callable[..., Any]) -> Callable[..., Any]:
    slot = cached.handle.slot

    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        if slot.mode != "on":
            return function(*args, **kwargs)
        key, variant = cached.keys.of_call(args, kwargs)
        holders = cached.session_holders(args, kwargs) if cached.may_have_sessions else ()

        def load() -> Loaded[Returned]:
            with Sources(cached.handle.group, []) as sources:
                value = function(*args, **kwargs)
            return cached.loaded(args, kwargs, holders, sources, value)

        result = None
        if variant is not None:
            handle = cached.handle_of(variant)
            result = call(handle, encode_key(key), load, holders)
            if type(result) not in _WRAPPERS:
                return result
            for _ in range(_MAX_SECOND_KEYS):
                if type(result) is OtherVariant:
                    result = call(handle, result.second_key(key), load, holders)
            sessions = find_sessions(holders) if type(result) is Rows else []
            if type(result) is Rows and not result.reader.uses_all(sessions):
                result = call(handle, result.key_for(key, sessions), load, holders)
            if (value := _unwrap(result, sessions)) is not _UNUSABLE:
                return value
        cached.count_direct_run(result)
        return function(*args, **kwargs)

    def remove(*args: object, **kwargs: object) -> None:
        invalidate(cached.handle, cached.keys.removal(args, kwargs))

    def remove_all() -> None:
        invalidate(cached.handle, cached.keys.removal_of_all())

    vars(wrapper).update(key=cached.keys.key, remove=remove, remove_all=remove_all)
    return wrapper


def _wrap_coroutine(cached: _Cached, function: Callable[..., Any]) -> Callable[..., Any]:
    slot = cached.handle.slot

    @functools.wraps(function)
    async def wrapper(*args: Any, **kwargs: Any) -> Any:
        if slot.mode != "on":
            return await function(*args, **kwargs)
        key, variant = cached.keys.of_call(args, kwargs)
        holders = cached.session_holders(args, kwargs) if cached.may_have_sessions else ()

        async def load() -> Loaded[Returned]:
            with Sources(cached.handle.group, []) as sources:
                value = await function(*args, **kwargs)
            return cached.loaded(args, kwargs, holders, sources, value)

        result = None
        if variant is not None:
            handle = cached.handle_of(variant)
            result = await call_async(handle, encode_key(key), load, holders)
            if type(result) not in _WRAPPERS:
                return result
            for _ in range(_MAX_SECOND_KEYS):
                if type(result) is OtherVariant:
                    result = await call_async(handle, result.second_key(key), load, holders)
            sessions = find_sessions(holders) if type(result) is Rows else []
            if type(result) is Rows and not result.reader.uses_all(sessions):
                result = await call_async(handle, result.key_for(key, sessions), load, holders)
            if (value := _unwrap(result, sessions)) is not _UNUSABLE:
                return value
        cached.count_direct_run(result)
        return await function(*args, **kwargs)

    async def remove(*args: object, **kwargs: object) -> None:
        await invalidate_async(cached.handle, cached.keys.removal(args, kwargs))

    async def remove_all() -> None:
        await invalidate_async(cached.handle, cached.keys.removal_of_all())

    vars(wrapper).update(key=cached.keys.key, remove=remove, remove_all=remove_all)
    return wrapper
