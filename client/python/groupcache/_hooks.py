"""Keeps the hooks that observe a database library from failing the application's calls."""

import functools
import logging
from collections.abc import Callable
from typing import ParamSpec

from groupcache import _sources
from groupcache._signals import raised_by_signal_handler

P = ParamSpec("P")

_logger = logging.getLogger("groupcache")


def observer(hook: Callable[P, None]) -> Callable[P, None]:
    """Logs the first failure of a hook. The running getters may have read anything, so their results are not cached."""
    has_failed = False

    @functools.wraps(hook)
    def guarded(*args: P.args, **kwargs: P.kwargs) -> None:
        nonlocal has_failed
        try:
            hook(*args, **kwargs)
        except Exception as error:
            if raised_by_signal_handler(error):
                raise
            for sources in _sources.current():
                sources.has_old_data = True
            if not has_failed:
                has_failed = True
                _logger.exception("cannot follow a database call, so results that depend on it are not cached")

    return guarded
