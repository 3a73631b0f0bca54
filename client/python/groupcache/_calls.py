"""Waits for calls, in a thread or in an event loop, and runs their getters there.

All waiting is done by Python, on a pipe. So signals, greenlets and the end of daemon threads work as with any socket.
"""

import asyncio
import contextvars
import itertools
import logging
import os
import select
import weakref
from collections import deque
from collections.abc import Awaitable, Callable
from types import BuiltinFunctionType
from typing import Any

from groupcache._backend import Call
from groupcache._errors import exception_for
from groupcache._native import Done, Failure, Load, Loaded, Options, Request, Waker

Start = Callable[[Request, Options, int, Waker, int], Call]

logger = logging.getLogger("groupcache")

# The number of getters around the current code. Their calls must not queue behind the calls that wait for them.
_depth = contextvars.ContextVar("groupcache_depth", default=0)
_call_ids = itertools.count()
# Each has two file descriptors, so few are kept after a burst.
_idle_wakers: deque[Waker] = deque(maxlen=32)
# By the id of the loop, which keeps its own alive until it is closed.
_loop_wakers: "weakref.WeakValueDictionary[int, _LoopWaker]" = weakref.WeakValueDictionary()


class Declined(Exception):
    """Raised in place of the reply to a load. It ends the call, so that the load passes to another caller."""


def run(
    start: Start, request: Request, options: Options, load: Callable[[list[bytes]], list[Loaded | str]] | None = None
) -> Any:
    waker = _take_waker()
    call = start(request, options, _depth.get(), waker, 0)
    try:
        while True:
            event = call.poll()
            if event is None:
                # This lets other greenlets run. Without them the read waits, which saves a system call.
                if not isinstance(select.select, BuiltinFunctionType):
                    _wait_until_readable(waker)
                os.read(waker.fileno(), 1)
                waker.clear()
            elif isinstance(event, Load):
                assert load is not None
                outer = _depth.set(_depth.get() + 1)
                try:
                    call.reply(load(event.keys))
                finally:
                    _depth.reset(outer)
            else:
                # Not after an interrupt, which may have come between reading and clearing it.
                _idle_wakers.append(waker)
                return _result(event)
    finally:
        call.close()


async def run_async(
    start: Start,
    request: Request,
    options: Options,
    load: Callable[[list[bytes]], Awaitable[list[Loaded | str]]] | None = None,
) -> Any:
    loop = asyncio.get_running_loop()
    shared = _loop_wakers.get(id(loop))
    if shared is None or shared.waker.is_inherited():
        shared = _loop_wakers[id(loop)] = _LoopWaker(loop)
    call_id = next(_call_ids)
    depth = _depth.get()
    call = start(request, options, depth, shared.waker, call_id)
    try:
        while True:
            event = call.poll()
            if event is None:
                woken = shared.waiting[call_id] = loop.create_future()
                await woken
            elif isinstance(event, Load):
                assert load is not None
                _depth.set(depth + 1)
                try:
                    call.reply(await load(event.keys))
                finally:
                    # reset() would fail if an abandoned task is collected in another context.
                    _depth.set(depth)
            else:
                return _result(event)
    finally:
        call.close()
        shared.waiting.pop(call_id, None)


def _result(event: Done | Failure) -> Any:
    for warning in event.warnings:
        logger.warning("%s", warning)
    if isinstance(event, Failure):
        raise exception_for(event)
    return event.value


def _wait_until_readable(waker: Waker) -> None:
    if hasattr(select, "poll"):
        poll = select.poll()
        poll.register(waker.fileno(), select.POLLIN)
        poll.poll()
    else:
        # eventlet removes poll.
        select.select([waker.fileno()], [], [])


def _take_waker() -> Waker:
    try:
        waker = _idle_wakers.pop()
    except IndexError:
        return Waker()
    return Waker() if waker.is_inherited() else waker


class _LoopWaker:
    """Wakes all calls of one event loop through one pipe."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.waker = Waker()
        self.waiting: dict[int, asyncio.Future[None]] = {}
        # Keeps its id from being reused.
        self._loop = loop
        # The reader would otherwise keep the context variables of the first request alive.
        contextvars.Context().run(loop.add_reader, self.waker.fileno(), self._wake)

    def _wake(self) -> None:
        for call_id in self.waker.take():
            woken = self.waiting.pop(call_id, None)
            if woken is not None and not woken.done():
                woken.set_result(None)
