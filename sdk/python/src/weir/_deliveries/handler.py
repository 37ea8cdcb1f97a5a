"""What a handler of `consume` gets and can raise."""

import asyncio
import inspect
import math
import threading
from annotationlib import Format
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar

from .._event import Event
from .._new_event import NewEvent
from .._pickling import PicklableError

type Handler[AnyDelivery] = Callable[[Event, AnyDelivery], object]
type Handlers[AnyDelivery] = Handler[AnyDelivery] | Mapping[str, Handler[AnyDelivery]]
"""The handler of `consume`, or one for each event type."""

MAX_RETRY_DELAY = 86400
MAX_POSTPONEMENT = 90 * 86400


@dataclass(init=False, unsafe_hash=True)
class BaseDelivery[Flag: (threading.Event, asyncio.Event)]:
    name: str
    """The resource name, "subscriptions/{id}/deliveries/{id}". It is the same for every attempt."""
    attempt: int
    """The number of this attempt, starting at 1."""
    is_last_attempt: bool
    """Whether the delivery fails permanently if this attempt fails."""
    _flag_class: ClassVar[Any]

    def __init__(
        self, name: str, attempt: int, lease_lost: Flag | None = None, *, is_last_attempt: bool = False
    ) -> None:
        self.name, self.attempt, self.is_last_attempt = name, attempt, is_last_attempt
        self.failure: BaseException | None = None
        """The error that `fail` was first called with."""
        self._lease_lost: Flag = lease_lost or self._flag_class()
        self._is_watched = False
        self._on_late_failure: Callable[[str, BaseException], None] | None = None

    @property
    def lease_lost(self) -> Flag:
        """This flag is set if the lease has ended or the handler is abandoned.

        Another consumer may then receive the event.

        If a handler has read this property, and the flag is set when the handler returns, the delivery is not
        acknowledged.
        """
        self._is_watched = True
        return self._lease_lost

    def fail(self, error: BaseException) -> None:
        """Fails only this event of a batch, as raising `error` would in `consume`. Repeated calls have no effect.

        In an ordered subscription, later events with the same key are released and redelivered. The handler's result
        applies to the remaining events.
        """
        if not isinstance(error, BaseException):
            error = RuntimeError(error)
        if self.failure is None:
            self.failure = error
            if self._on_late_failure is not None:
                self._on_late_failure(self.name, error)


class Delivery(BaseDelivery[threading.Event]):
    """The delivery that a handler is working on."""

    _flag_class = threading.Event


class AsyncDelivery(BaseDelivery[asyncio.Event]):
    """The delivery that a handler of `AsyncClient` is working on."""

    _flag_class = asyncio.Event


class InboxDelivery[Tx](Delivery):
    """The delivery of a handler with the option `inbox`.

    `tx` and `record` raise an InboxError once the handler has returned.
    """

    _tx: Tx
    _record: Callable[[NewEvent], str]

    @property
    def tx(self) -> Tx:
        """The connection or session of the transaction that marks the event. The consumer commits or rolls it back."""
        return self._tx

    def record(self, event: NewEvent) -> str:
        """Records an event in the outbox as part of `tx`, and returns the event's name.

        `caused_by` defaults to this delivery's event. If `record` raises, the attempt fails, even if the handler
        catches the error.
        """
        return self._record(event)


class AsyncInboxDelivery[Tx](AsyncDelivery):
    """An `InboxDelivery` for a handler of `AsyncClient`."""

    _tx: Tx
    _record: Callable[[NewEvent], Coroutine[Any, Any, str]]

    @property
    def tx(self) -> Tx:
        """Like `InboxDelivery.tx`."""
        return self._tx

    def record(self, event: NewEvent) -> Coroutine[Any, Any, str]:
        """Like `InboxDelivery.record`. The attempt also fails if the handler does not await it."""
        return self._record(event)


class RejectDelivery(PicklableError):  # noqa: N818
    """Raised by a handler to fail its delivery as REJECTED, without a retry."""


class RetryDelivery(PicklableError):  # noqa: N818
    """Raised by a handler to retry after `delay` seconds instead of the scheduled delay. It uses an attempt."""

    def __init__(self, message: str, *, delay: float | None = None) -> None:
        if delay is not None and not (isinstance(delay, int | float) and 0 <= delay <= MAX_RETRY_DELAY):
            raise ValueError(f"delay must be a number of seconds from 0 to {MAX_RETRY_DELAY}, not {delay!r}.")
        super().__init__(message)
        self.delay = delay


class PostponeDelivery(PicklableError):  # noqa: N818
    """Raised by a handler to get the event again at `until`, or after `delay` seconds, within 90 days.

    A postponement uses no attempt, is not logged, and does not count as a failure. Weir waits for at least a second. In
    an ordered subscription, later events with the same key wait for the postponed event. If the time is beyond the
    subscription's maximum age, the delivery expires at once.

    With `whole_batch`, the postponement applies to every event of a batch, and the batch is not split. This is useful
    after a rate limit error (HTTP 429).
    """

    def __init__(self, *, until: datetime | None = None, delay: float | None = None, whole_batch: bool = False) -> None:
        now = datetime.now(UTC)
        if isinstance(until, datetime) and delay is None:
            if until.utcoffset() is None:
                raise ValueError("until must have a time zone, as in datetime.now(UTC).")
            delay = (until - now).total_seconds()
        elif until is not None or isinstance(delay, bool) or not isinstance(delay, int | float) or math.isnan(delay):
            raise TypeError("PostponeDelivery takes either until with a datetime, or delay with a number of seconds.")
        if delay > MAX_POSTPONEMENT:
            raise ValueError("A delivery can be postponed by at most 90 days.")
        if not isinstance(whole_batch, bool):
            raise TypeError("whole_batch must be True or False.")
        super().__init__("The handler postponed the delivery.")
        self.whole_batch = whole_batch
        self.until = now + timedelta(seconds=max(delay, 0))
        self.delay = max(delay, 0) if until is None else None
        """The given delay, if any. Weir measures it with its own clock, so `until` is then only an estimate."""


OUTCOMES = (PostponeDelivery, RejectDelivery, RetryDelivery)


def postpones_whole_batch(error: BaseException | None) -> bool:
    return isinstance(error, PostponeDelivery) and error.whole_batch


def handlers_by_type(
    handler: object, takes_batches: bool, *, has_inbox: bool, is_async: bool
) -> dict[str, Callable[..., object]]:
    """Checks a consumer's handler or handlers. The key "*" is for the types that have no handler of their own."""
    if takes_batches:
        arguments = ["the events", "their deliveries", *(["tx"] if has_inbox else [])]
        return {"*": checked("handler", handler, *arguments, is_async=is_async)}
    if not isinstance(handler, Mapping):
        return {"*": checked("handler", handler, "the event", "the delivery", is_async=is_async)}
    if not handler:
        raise TypeError("The dictionary of handlers is empty. Add a handler for each event type.")
    for key in handler:
        if not isinstance(key, str) or ("*" in key and key != "*"):
            raise TypeError(f'The key {key!r} matches no event. Use an exact type, or "*" for all other types.')
    return {
        key: checked(f"The handler of {key!r}", each, "the event", "the delivery", is_async=is_async)
        for key, each in handler.items()
    }


def handler_of(handlers: Mapping[str, Callable[..., object]], event: Event) -> Callable[..., object]:
    if (handler := handlers.get(event.type, handlers.get("*"))) is None:
        raise TypeError(
            f"There is no handler for the type {event.type!r}. "
            'Add one, add "*" for the other types, or narrow the subscription\'s filter.'
        )
    return handler


def checked(name: str, function: Any, *arguments: str, is_async: bool) -> Callable[..., object]:  # noqa: ANN401
    """A handler that cannot be called would use up an attempt of every waiting delivery."""
    if not is_async and inspect.iscoroutinefunction(function):
        raise TypeError(
            f"{name} must be an ordinary function, not async. For an async one, use AsyncClient, "
            "unless you use Django's inbox, which needs an ordinary function."
        )
    try:
        # A decorator may supply some arguments of the function that it wraps.
        # Annotations stay unevaluated, because they may name types that only a type checker imports.
        inspect.signature(function, follow_wrapped=False, annotation_format=Format.STRING).bind(*arguments)
    except ValueError:
        pass  # Some built-in functions have no signature.
    except TypeError:
        count, names = "two" if len(arguments) == 2 else "three", f"{', '.join(arguments[:-1])} and {arguments[-1]}"
        raise TypeError(f"{name} must be a function with {count} arguments: {names}.") from None
    return function  # type: ignore[no-any-return]
