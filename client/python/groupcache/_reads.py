"""Reads keys: from the near cache, from their owners, or with the caller's getter."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Generic, TypeAlias

from groupcache import _calls, _native
from groupcache._errors import BatchError, CacheError, CodecError, exception_for
from groupcache._handle import Handle
from groupcache._native import Failure, Lookup, Request
from groupcache._values import Entry, K, Loaded, T, batches, encode_key, to_list

GetterResult: TypeAlias = Loaded[T] | T | Exception | None
Getter = Callable[[list[bytes]], list[GetterResult[T]]]
AsyncGetter = Callable[[list[bytes]], Awaitable[list[GetterResult[T]]]]
Answers = list[Lookup | Failure] | CacheError


class Read(Generic[T]):
    """The state of one read. It does no I/O, so that blocking and asyncio calls share it."""

    __slots__ = ("_errors", "_found", "_handle", "_own_results", "_undecodable")

    def __init__(self, handle: Handle[T]) -> None:
        self._handle = handle
        self._found: dict[bytes, tuple[T, Lookup]] = {}
        self._errors: dict[bytes, Exception] = {}
        self._own_results: dict[bytes, Lookup | Exception] = {}
        # The ages of the values that another build has stored in another format.
        self._undecodable: dict[bytes, float] = {}

    def requests(self, keys: list[bytes], has_getter: bool) -> Iterator[tuple[list[bytes], Request]]:
        """Yields the calls to make, with their keys. Each must be completed before the next."""
        handle = self._handle
        missing = []
        for key in keys:
            lookup = handle.slot.backend.lookup_near(handle.group, key)
            if lookup is None:
                missing.append(key)
            else:
                handle.stats.near_hits += 1
                self._record(key, lookup)
        for batch in batches(missing):
            yield batch, Request.Get(batch, has_getter)
        yield from self.reloads(has_getter)

    def reloads(self, has_getter: bool) -> Iterator[tuple[list[bytes], Request]]:
        if has_getter and self._undecodable:
            for batch in batches(list(self._undecodable)):
                yield batch, Request.Reload(batch, [self._undecodable[key] for key in batch])

    def plain_hit(self, answers: Answers) -> tuple[T | None] | None:
        """Returns the value of a single key if a node had it, and no getter has run."""
        if self._own_results or not isinstance(answers, list):
            return None
        answer = answers[0]
        if isinstance(answer, Lookup) and answer.source == "cache" and (hit := _try_decode(self._handle, answer)):
            self._handle.stats.hits += 1
            return hit
        return None

    def complete(self, keys: list[bytes], answers: Answers) -> None:
        if isinstance(answers, CacheError):
            self._fail(keys, answers)
            return
        stats = self._handle.stats
        for key, answer in zip(keys, answers, strict=True):
            if isinstance(answer, Failure):
                self._fail([key], exception_for(answer))
                continue
            match answer.source:
                case "loader":
                    stats.loads += 1
                case "peer":
                    stats.forwards += 1
                case _:
                    stats.hits += 1
            if self._own_results and isinstance(error := self._own_results.get(key), Exception):
                _calls.logger.warning("a getter failed, but %r had a value", self._handle.group, exc_info=error)
            self._record(key, answer)

    def _fail(self, keys: list[bytes], error: CacheError) -> None:
        """A caller whose getter has run gets its value, which was read during the call, or its own exception."""
        for key in keys:
            result = self._own_results.get(key, error)
            if isinstance(result, Lookup):
                _calls.logger.warning("a loaded value may not be cached in %r: %s", self._handle.group, error)
            self._record(key, result)

    def complete_without_cache(self) -> None:
        self._handle.stats.bypasses += len(self._own_results)
        for key, result in self._own_results.items():
            self._record(key, result)

    def loaded(self, keys: list[bytes], results: list[GetterResult[T]] | Exception) -> list[_native.Loaded | str]:
        """Records what the getter has returned or raised, and returns the reply for the node."""
        self._handle.stats.getter_calls += 1
        reply: list[_native.Loaded | str] = []
        for index, key in enumerate(keys):
            encoded = self._encode(results if isinstance(results, Exception) else results[index])
            if isinstance(encoded, Exception):
                self._own_results[key] = encoded
                reply.append(f"{type(encoded).__name__}: {encoded}".encode(errors="replace").decode())
            else:
                self._own_results[key] = Lookup(encoded, "loader", 0, encoded.ttl)
                reply.append(encoded)
        return reply

    def value(self, key: bytes) -> T | None:
        found = self._result(key)
        return None if found is None else found[0]

    def entry(self, key: bytes) -> Entry[T] | None:
        found = self._result(key)
        if found is None:
            return None
        value, lookup = found
        is_stale = lookup.source == "stale"
        return Entry(value, lookup.etag, lookup.age, lookup.ttl, is_stale, lookup.content_type, lookup.source_version)

    def values(self, keys: Mapping[bytes, K]) -> dict[K, T]:
        values = {original: self._found[key][0] for key, original in keys.items() if key in self._found}
        if not self._errors:
            return values
        self._handle.stats.errors += len(self._errors)
        first = next(iter(self._errors.values()))
        error = BatchError(f"{len(self._errors)} of {len(keys)} keys failed, the first with {first!r}")
        error.values = values
        error.errors = {keys[key]: cause for key, cause in self._errors.items()}
        raise error from first

    def _result(self, key: bytes) -> tuple[T, Lookup] | None:
        if key in self._errors:
            self._handle.stats.errors += 1
            raise self._errors[key]
        return self._found.get(key)

    def _record(self, key: bytes, result: Lookup | Exception) -> None:
        self._errors.pop(key, None)
        if isinstance(result, Exception):
            self._errors[key] = result
        elif (data := result.data) is not None:
            try:
                self._found[key] = (self._handle.decode(data), result)
            except CodecError as error:
                self._errors[key] = error
                if key not in self._own_results:
                    self._undecodable[key] = result.age

    def _encode(self, result: GetterResult[T]) -> _native.Loaded | Exception:
        if isinstance(result, Exception):
            return result
        if result is None:
            return _native.Loaded(None)
        loaded = result if isinstance(result, Loaded) else Loaded(result)
        try:
            return self._handle.encode_loaded(loaded)
        except Exception as error:
            return error


def encode_keys(keys: Iterable[K]) -> dict[bytes, K]:
    return {encode_key(key): key for key in to_list("keys", keys)}


def in_order(keys: list[K], results: Mapping[K, GetterResult[T]]) -> list[GetterResult[T]]:
    if not isinstance(results, Mapping):
        raise TypeError(f"the getter must return a mapping of keys to values, not {type(results).__name__}")
    for key in results:
        # With the ids of rows in place of the keys, all of them would be cached as missing.
        if not isinstance(key, str | bytes):
            raise TypeError(f"the getter returned the key {key!r}, but was asked for keys such as {keys[0]!r}")
    return [results.get(key) for key in keys]


def _try_decode(handle: Handle[T], lookup: Lookup) -> tuple[T | None] | None:
    data = lookup.data
    try:
        return (None if data is None else handle.decode(data),)
    except CodecError:
        return None


def read(handle: Handle[T], keys: list[bytes], getter: Getter[T] | None = None) -> Read[T]:
    state = Read(handle)
    if keys and getter is not None and handle.in_transaction():
        _load(state, getter, keys)
        state.complete_without_cache()
        return state
    for batch, request in state.requests(keys, getter is not None):
        state.complete(batch, _ask(handle, state, request, getter))
    return state


def read_value(handle: Handle[T], key: bytes, getter: Getter[T] | None = None) -> T | None:
    """Like reading a list of one key, but a hit skips the bookkeeping for loads and errors."""
    if getter is not None and handle.transactions is not None and handle.in_transaction():
        state = read(handle, [key], getter)
        return state.value(key)
    if copy := handle.slot.backend.lookup_near(handle.group, key):
        if hit := _try_decode(handle, copy):
            handle.stats.near_hits += 1
            return hit[0]
        state = read(handle, [key], getter)
        return state.value(key)
    state = Read(handle)
    answers = _ask(handle, state, Request.Get([key], getter is not None), getter)
    if hit := state.plain_hit(answers):
        return hit[0]
    state.complete([key], answers)
    for batch, request in state.reloads(getter is not None):
        state.complete(batch, _ask(handle, state, request, getter))
    return state.value(key)


def _ask(handle: Handle[T], state: Read[T], request: Request, getter: Getter[T] | None) -> Answers:
    load = None if getter is None else partial(_load, state, getter)
    try:
        answers: Answers = _calls.run(handle.slot.backend.start, request, handle.options, load)
    except CacheError as error:
        return error
    return answers


def _load(state: Read[T], getter: Getter[T], keys: list[bytes]) -> list[_native.Loaded | str]:
    # An interrupt is no Exception. It ends the call instead of failing the load, so another caller takes over.
    try:
        results = getter(keys)
    except Exception as error:
        return state.loaded(keys, error)
    return state.loaded(keys, results)


async def read_async(handle: Handle[T], keys: list[bytes], getter: AsyncGetter[T] | None = None) -> Read[T]:
    state = Read(handle)
    if keys and getter is not None and await handle.in_transaction_async():
        await _load_async(state, getter, keys)
        state.complete_without_cache()
        return state
    for batch, request in state.requests(keys, getter is not None):
        state.complete(batch, await _ask_async(handle, state, request, getter))
    return state


async def read_value_async(handle: Handle[T], key: bytes, getter: AsyncGetter[T] | None = None) -> T | None:
    if getter is not None and handle.transactions is not None and await handle.in_transaction_async():
        state = await read_async(handle, [key], getter)
        return state.value(key)
    if copy := handle.slot.backend.lookup_near(handle.group, key):
        if hit := _try_decode(handle, copy):
            handle.stats.near_hits += 1
            return hit[0]
        state = await read_async(handle, [key], getter)
        return state.value(key)
    state = Read(handle)
    answers = await _ask_async(handle, state, Request.Get([key], getter is not None), getter)
    if hit := state.plain_hit(answers):
        return hit[0]
    state.complete([key], answers)
    for batch, request in state.reloads(getter is not None):
        state.complete(batch, await _ask_async(handle, state, request, getter))
    return state.value(key)


async def _ask_async(handle: Handle[T], state: Read[T], request: Request, getter: AsyncGetter[T] | None) -> Answers:
    load = None if getter is None else partial(_load_async, state, getter)
    try:
        answers: Answers = await _calls.run_async(handle.slot.backend.start, request, handle.options, load)
    except CacheError as error:
        return error
    return answers


async def _load_async(state: Read[T], getter: AsyncGetter[T], keys: list[bytes]) -> list[_native.Loaded | str]:
    try:
        results = await getter(keys)
    except Exception as error:
        return state.loaded(keys, error)
    return state.loaded(keys, results)
