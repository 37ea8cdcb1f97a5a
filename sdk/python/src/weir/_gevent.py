"""gevent turns threads into greenlets, which share one thread of the operating system.

asyncio's running loop belongs to that whole thread. So while a greenlet runs an event loop, every other greenlet seems
to be asynchronous code, in which Django refuses queries and `asyncio.run` raises. The loop cannot move to a native
thread instead, because it calls the application's log handlers, whose sockets gevent ties to one thread.
"""

import asyncio
import sys
from collections.abc import Coroutine
from typing import Any

# What asyncio keeps for a thread: the running loop, its current task, and the hooks of async generators.
type ThreadState = tuple[Any, Any, tuple[Any, Any]]


def uses_gevent() -> bool:
    return (monkey := sys.modules.get("gevent.monkey")) is not None and monkey.is_module_patched("threading")


def run_event_loop[Result](coroutine: Coroutine[Any, Any, Result]) -> Result:
    """Like `asyncio.run`. Under gevent, only the calling greenlet sees the event loop."""
    if not uses_gevent():
        return asyncio.run(coroutine)
    greenlet = sys.modules["greenlet"]
    own, previous = greenlet.getcurrent(), greenlet.gettrace()
    tracer = previous if isinstance(previous, Tracer) else Tracer(previous)
    tracer.saved[own] = swap_state((None, None, (None, None)))
    greenlet.settrace(tracer)
    try:
        return asyncio.run(coroutine)
    finally:
        swap_state(tracer.saved.pop(own))
        if not tracer.saved and greenlet.gettrace() is tracer:
            greenlet.settrace(tracer.previous)


class Tracer:
    """greenlet calls it at each switch. It passes the call on to the application's trace function, if there is one."""

    def __init__(self, previous: Any) -> None:  # noqa: ANN401
        self.previous = previous
        self.saved: dict[object, ThreadState] = {}
        """For each greenlet with an event loop: its own state while it waits, and the others' state while it runs."""

    def __call__(self, event: str, origin_and_target: tuple[object, object]) -> None:
        for each in origin_and_target:
            if each in self.saved:
                self.saved[each] = swap_state(self.saved[each])
        if self.previous is not None:
            self.previous(event, origin_and_target)


def swap_state(state: ThreadState) -> ThreadState:
    """Installs a state, and returns the one that it replaces."""
    (loop, task, hooks), old_loop, old_hooks = state, asyncio._get_running_loop(), sys.get_asyncgen_hooks()
    old_task = swap_task(old_loop, None)
    asyncio._set_running_loop(loop)
    swap_task(loop, task)
    sys.set_asyncgen_hooks(*hooks)
    return old_loop, old_task, old_hooks


def swap_task(loop: object, task: object) -> object:
    return None if loop is None else asyncio.tasks._swap_current_task(loop, task)  # type: ignore[attr-defined]
