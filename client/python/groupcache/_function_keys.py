"""Decides which entry a call of a cached function reads, and which entries a removal invalidates."""

import functools
import inspect
import pickle
import secrets
import types
import typing
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, NoReturn

from groupcache._arguments import Details
from groupcache._classes import is_class, module_name, signature_of
from groupcache._equal_values import number_types
from groupcache._errors import UnstableKeyError
from groupcache._identities import Definition, class_identity
from groupcache._keys import DerivedKey, KeyFunction, Parameters, Targets, Template, unless_rejected
from groupcache._native import Request
from groupcache._problems import Problems
from groupcache._shifts import Shift, Shifts, shift_message
from groupcache._values import batches, encode_key

Definitions = dict[tuple[str, str], tuple[Definition, Problems]]
"""The first function of a client with each group and name."""


class Variant(NamedTuple):
    """What distinguishes a call from others with the same key."""

    text: str = ""
    is_ambiguous: bool = False
    """Whether an entry that names no variant is likely to be that of another call."""


USUAL = Variant()
_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


class FunctionKeys:
    def __init__(
        self,
        function: Callable[..., Any],
        key: Template | Callable[..., str] | None,
        ignore: list[str],
        resolve: Callable[[object], Any],
        problems: Problems,
    ) -> None:
        self._function = function
        self._problems = problems
        signature = signature_of(function)
        names = signature.parameters
        self.parameters = Parameters(signature)
        self._first = next(iter(names), "")
        scope = getattr(function, "__qualname__", "").rpartition(".")[0]
        self._class_name = "" if scope.endswith("<locals>") else scope
        self._assumes_class_method = False
        if self._class_name and self._first == "cls" and key is None and "cls" not in ignore:
            declared = resolve(names["cls"].annotation)
            if declared is Any or type in (declared, typing.get_origin(declared)):
                ignore = [*ignore, "cls"]
                self._assumes_class_method = True

        def type_of(name: str) -> object:
            declared = resolve(names[name].annotation)
            return types.GenericAlias(list, declared) if names[name].kind in _VARIADIC else declared

        self._number_types = functools.cache(lambda name: number_types(type_of(name)))
        self._format: DerivedKey | Template | KeyFunction
        if key is None:
            kept = [name for name in names if name not in ignore]
            self._format = DerivedKey(function, kept, type_of)
        else:
            self._format = key if isinstance(key, Template) else KeyFunction(key)
        self._derived = self._format if isinstance(self._format, DerivedKey) else None
        self.names = self._format.names
        ignored = [name for name in names if name not in self.names]
        self._key_parameters = _without(signature, ignored)
        # A removal may also have the ignored arguments, or those after `self`, for example.
        self._with_ignored = [_without(signature, ignored[:count]) for count in range(len(ignored))]
        self._shifts = Shifts(signature, self.names, type_of) if ignored and hasattr(function, "__wrapped__") else None
        # A call with this many arguments passes exactly those of the key, in their order.
        self._plain_count = len(names) if self.parameters.are_positional and not ignore else None
        is_method = bool(self._class_name and self._first) or self._first in ("self", "cls")
        self._hides_class = is_method and (key is not None or self._first in ignore)
        self._subclass = functools.lru_cache(maxsize=256)(self._describe_subclass)

    def __reduce__(self) -> NoReturn:
        """Only a copy by value gets here. cloudpickle makes one of a function that it cannot import by its name."""
        raise pickle.PicklingError(
            f"the cached function {self._problems.function} cannot be copied to another process: define it at the top"
            " level of a module that the workers can import, not in __main__ or a notebook. With a decorator such as"
            " @ray.remote, call it from the decorated function"
        )

    def distinguish(self, definitions: Definitions, group: str) -> str:
        """Returns what tells this function from others with its name, such as those of the same factory."""
        if self._derived is None:
            return ""
        own = Definition(self._function)
        first, problems = definitions.setdefault((group, self._derived.prefix), (own, self._problems))
        if own.differs_only_in_constants(first):
            return own.constants
        message = (
            f"several functions have the name {self._problems.function}, so other processes cannot tell which one an"
            " entry belongs to: give each its own key="
        )
        problems.report("name", UnstableKeyError(message))
        return secrets.token_hex(8)

    def of_call(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[str, Variant | None]:
        """Without a variant, the call cannot be cached."""
        derived = self._derived
        if derived and len(args) == self._plain_count and not kwargs and (key := derived.format_simple(args)):
            return key, USUAL
        if self._shifts and self._shifts.of_call(args, kwargs) is Shift.LIKELY:
            self._problems.report("argument", UnstableKeyError(shift_message(self._problems.function)))
            return "", None
        arguments = self.parameters.bind(args, kwargs)
        variant = self._subclass(_class_of(arguments[self._first])) if self._hides_class else USUAL
        if derived is None:
            return self._format.format(arguments), variant
        if self._assumes_class_method and not is_class(arguments["cls"]):
            message = f"a call of {self._problems.function} cannot be cached, because cls is no class: declare its type"
            self._problems.report("argument", UnstableKeyError(message))
            return derived.format(arguments), None
        values = [arguments[name] for name in self.names]
        if key := derived.format_simple(values):
            return key, variant
        key, respelled = derived.format_respelled(arguments)
        details = Details()
        try:
            text = ",".join(map(details.describe, values)).rstrip(",")
        except (UnstableKeyError, RecursionError) as error:
            message = (
                f"a call of {self._problems.function} cannot be cached, because an argument has state outside of its"
                f" fields: {error}. Name the parts that matter in key="
            )
            self._problems.report("argument", UnstableKeyError(message))
            return key, None
        is_ambiguous = variant.is_ambiguous or details.is_ambiguous or bool(respelled)
        # It is never that of the shortcut, where a UUID has the key of its text.
        return key, Variant(f"{variant.text}({text}){respelled}", is_ambiguous)

    def may_be_shifted(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return self._shifts is not None and self._shifts.of_call(args, kwargs) is not Shift.NONE

    def key(self, /, *args: object, **kwargs: object) -> str:
        return self._format.format(self._bind(args, kwargs))

    def removal(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Request]:
        function = self._problems.function
        if self._assumes_class_method and self._passes_cls(args, kwargs):
            message = f"{function}.remove has to remove all results: leave out cls, or declare its type"
            self._problems.report("removal", TypeError(message))
            return self.removal_of_all()
        arguments = self._bind(args, kwargs)
        if mistake := self._mistake(arguments):
            self._problems.report("removal", TypeError(f"{function}.remove has to remove all results: {mistake}"))
            return self.removal_of_all()
        targets = self._format.targets(arguments, self._number_types)
        if targets.may_miss:
            message = (
                f"{function}.remove misses the calls with equal arguments that are written differently, such as 7.5"
                " and 7.50, or a time in another zone: write them the same way in key=, or start it with a fixed text"
            )
            self._problems.report("removal", TypeError(message))
        return _requests([targets, *self._targets_with_ignored(args, kwargs)])

    def removal_of_all(self) -> list[Request]:
        prefix = encode_key(self._format.prefix)
        return [Request.RemovePrefixes([prefix]) if prefix else Request.Flush()]

    def _mistake(self, arguments: Mapping[str, Any]) -> str | None:
        # Unlike type(), __class__ sees through a proxy, such as Django's request.user.
        if self._class_name and "self" in self.names and not self._has_method(arguments["self"].__class__):
            return "it needs the instance as its first argument"
        if self._derived and (mistyped := self._derived.mistyped(arguments)):
            return f"{mistyped[0]!r} does not have its declared type"
        return None

    def _targets_with_ignored(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Targets]:
        """With defaults, the arguments of a call can pass for those of the key. Then both readings are removed."""
        found = []
        for parameters in self._with_ignored:
            with unless_rejected():
                if parameters.accepts(args, kwargs) and not self._mistake(arguments := parameters.bind(args, kwargs)):
                    found.append(self._format.targets(arguments, self._number_types))
        return found

    def _bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Mapping[str, Any]:
        try:
            return self._key_parameters.bind(args, kwargs)
        except TypeError as error:
            raise TypeError(f"expected the arguments that are in the key, {self.names}: {error}") from None

    def _passes_cls(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return not self._key_parameters.accepts(args, kwargs) and (
            "cls" in kwargs or self._key_parameters.accepts(args[1:], kwargs)
        )

    def _has_method(self, cls: type) -> bool:
        return any(base.__qualname__ == self._class_name for base in inspect.getmro(cls))

    def _describe_subclass(self, cls: type) -> Variant:
        if self._first not in ("self", "cls") and not self._has_method(cls):
            return USUAL
        identity = class_identity(cls)
        if identity == f"{module_name(self._function.__module__)}:{self._class_name}":
            return USUAL
        return Variant(f"{identity};", is_ambiguous=True)


def _without(signature: inspect.Signature, names: list[str]) -> Parameters:
    kept = [parameter for name, parameter in signature.parameters.items() if name not in names]
    return Parameters(signature.replace(parameters=kept))


def _requests(targets: list[Targets]) -> list[Request]:
    keys = list(dict.fromkeys(encode_key(key) for each in targets for key in each.keys))
    prefixes = dict.fromkeys(encode_key(prefix) for each in targets for prefix in each.prefixes)
    by_prefix: list[Request] = [Request.RemovePrefixes(batch) for batch in batches(prefixes)]
    if len(keys) == 1:
        return [Request.Remove(keys[0], None), *by_prefix]
    return [*map(Request.RemoveMany, batches(keys)), *by_prefix]


def _class_of(value: Any) -> Any:
    return value if is_class(value) else type(value)
