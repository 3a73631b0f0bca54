"""Turns a function or a coroutine function into a cached one."""

from __future__ import annotations

import functools
import inspect
import sys
import types
import typing
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass, replace
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

from groupcache._codecs import Bytes, Codec, Json
from groupcache._errors import CodecError
from groupcache._handle import Handle
from groupcache._keys import DerivedKey, Parameters, Template
from groupcache._native import Request
from groupcache._reads import read_value, read_value_async
from groupcache._values import Loaded, T, encode_key
from groupcache._writes import send_after_commit, send_after_commit_async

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
    key: Template | None
    ignore: list[str]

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
        classes = {name: value for name, value in sys._getframe(1).f_locals.items() if isinstance(value, type)}
        cached = _Cached(self, function, classes)
        # A real function works as a method, can be pickled, and tells frameworks whether to await it.
        wrap = _wrap_coroutine if inspect.iscoroutinefunction(function) else _wrap_blocking
        return wrap(cached, function)


class _Cached:
    """The keys, the tags and the codec of one function."""

    def __init__(self, options: Decorator, function: Callable[..., Any], classes: dict[str, type]) -> None:
        self._options = options
        self._function = function
        self._classes = classes
        signature = inspect.signature(function)
        self._return_type = signature.return_annotation
        names = signature.parameters
        self._key_format = options.key or DerivedKey(function, [name for name in names if name not in options.ignore])
        in_tags = [] if callable(options.tags) else [name for tag in options.tags for name in tag.names]
        for name in [*options.ignore, *self._key_format.names, *in_tags]:
            if name not in names:
                raise ValueError(f"{name!r} in key, tags or ignore is not among the parameters {list(names)}")
        self._parameters = Parameters(signature)
        in_key = [parameter for name, parameter in names.items() if name in self._key_format.names]
        self._key_parameters = Parameters(signature.replace(parameters=in_key))
        # A call with this many arguments passes exactly those of the key, in their order.
        self._plain_count = len(names) if self._parameters.are_positional and not options.ignore else None

    @functools.cached_property
    def handle(self) -> Handle[Any]:
        """Made at the first call, when the names in the return annotation are defined."""
        return replace(self._options.handle, codec=self._options.codec or self._default_codec())

    def key_of_call(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bytes:
        if len(args) == self._plain_count and not kwargs and isinstance(self._key_format, DerivedKey):
            return encode_key(self._key_format.format_values(args))
        return encode_key(self._key_format.format(self._parameters.bind(args, kwargs)))

    def key(self, /, *args: object, **kwargs: object) -> str:
        try:
            arguments = self._key_parameters.bind(args, kwargs)
        except TypeError as error:
            raise TypeError(f"expected the arguments that are in the key, {self._key_format.names}: {error}") from None
        return self._key_format.format(arguments)

    def removal(self, /, *args: object, **kwargs: object) -> Request:
        return Request.Remove(encode_key(self.key(*args, **kwargs)), None)

    def removal_of_all(self) -> Request:
        prefix = encode_key(self._key_format.prefix)
        return Request.RemovePrefixes([prefix]) if prefix else Request.Flush()

    def loaded(self, args: tuple[Any, ...], kwargs: dict[str, Any], value: object) -> Loaded[object]:
        tags = self._options.tags
        if callable(tags):
            return Loaded(value, self._options.ttl, tags(value))
        arguments = self._parameters.bind(args, kwargs)
        return Loaded(value, self._options.ttl, [tag.format(arguments) for tag in tags])

    def _default_codec(self) -> Codec[Any]:
        if self._return_type is inspect.Signature.empty:
            return Json()
        # Without the parameters, whose types may be imported only for type checkers.
        annotated = types.SimpleNamespace(__annotations__={"return": self._return_type})
        module = getattr(inspect.unwrap(self._function), "__globals__", {})
        try:
            value_type = typing.get_type_hints(annotated, module, self._classes, include_extras=True)["return"]
        except NameError as error:
            raise CodecError(f"cannot resolve the return type: {error}. Import it, or pass codec=") from error
        return Bytes() if value_type is bytes else Json(value_type)


def _wrap_blocking(cached: _Cached, function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        def load(_: list[bytes]) -> list[Any]:
            return [cached.loaded(args, kwargs, function(*args, **kwargs))]

        return read_value(cached.handle, cached.key_of_call(args, kwargs), load)

    def remove(*args: object, **kwargs: object) -> None:
        send_after_commit(cached.handle, [cached.removal(*args, **kwargs)])

    def remove_all() -> None:
        send_after_commit(cached.handle, [cached.removal_of_all()])

    vars(wrapper).update(key=cached.key, remove=remove, remove_all=remove_all)
    return wrapper


def _wrap_coroutine(cached: _Cached, function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    async def wrapper(*args: Any, **kwargs: Any) -> Any:
        async def load(_: list[bytes]) -> list[Any]:
            return [cached.loaded(args, kwargs, await function(*args, **kwargs))]

        return await read_value_async(cached.handle, cached.key_of_call(args, kwargs), load)

    async def remove(*args: object, **kwargs: object) -> None:
        await send_after_commit_async(cached.handle, [cached.removal(*args, **kwargs)])

    async def remove_all() -> None:
        await send_after_commit_async(cached.handle, [cached.removal_of_all()])

    vars(wrapper).update(key=cached.key, remove=remove, remove_all=remove_all)
    return wrapper
