"""Extends the leases of a consumer, and explains those that it loses. Times are those of time.monotonic."""

import asyncio
import math
import threading
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from opentelemetry import trace
from protobuf.wkt import Duration

from .._errors import WeirError, backoff, decoded_errors
from ..gen.weir.v1 import delivery_pb as pb
from ..gen.weir.v1.delivery_connect import DeliveryServiceClient
from .event_loop import EventLoopWatch

# A lease is extended this many times within its duration, so that it survives a failed call.
EXTENSIONS_PER_LEASE = 3
# The most deliveries in one request.
MAX_BATCH = 500


class Calls(NamedTuple):
    """What the parts of a consumer need to call Weir in the background."""

    service: DeliveryServiceClient
    subscription: str
    tasks: asyncio.TaskGroup
    should_retry: Callable[[WeirError, str], bool]
    should_stop: Callable[[], bool]


class Term(NamedTuple):
    """The start or the latest extension of a lease."""

    sent: float
    """When its request was sent. Weir cannot have begun the term earlier."""
    expiry: float
    """When the consumer gives the lease up."""
    blocked: float
    """The event loop's total blocked time when the term began."""

    def has_run_out(self) -> bool:
        return time.monotonic() >= self.expiry


@dataclass
class Pull:
    """What the leases of one response share."""

    seconds: float
    received: float
    may_prefetch: bool
    """Whether the subscription lets a consumer hold more than it can begin, and give back what has waited."""
    may_delay_acks: bool
    extended: dict[str, Lease] = field(default_factory=dict)
    extending: asyncio.Task[None] = field(init=False)


@dataclass(eq=False)
class Lease:
    pulled: pb.PulledDelivery
    lost: threading.Event | asyncio.Event
    """The handler's `lease_lost`, which is set with `end_reason`."""
    pull: Pull
    term: Term
    end_reason: BaseException | None = None
    """Why it has ended without a result: it was abandoned, or has ended by Weir's word or by the local clock."""
    on_end: Callable[[BaseException], None] | None = None
    is_unwanted: bool = False
    """Whether Weir has asked not to begin the delivery, because it is being cancelled or the subscription is paused."""
    was_handled: bool = False
    """Whether the handler was called with the delivery. If not, an acknowledgement means that the inbox skipped it."""
    reconfirmed: float = -math.inf
    span: trace.Span = trace.INVALID_SPAN

    def is_held(self) -> bool:
        """Whether it neither is lost nor has a result."""
        return self.pulled.ack_id in self.pull.extended

    def is_confirmed(self) -> bool:
        """Whether Weir granted or extended it so recently that its time cannot be up."""
        return time.monotonic() < self.term.sent + self.pull.seconds

    def confirmed_since(self) -> float:
        """Infinite if its time may be up. An extension is then under way."""
        return self.reconfirmed if self.is_confirmed() else math.inf

    def stop_extending(self) -> None:
        if self.pull.extended.pop(self.pulled.ack_id, None) and not self.pull.extended:
            self.pull.extending.cancel()

    def lose(self, reason: BaseException | None = None) -> None:
        """Lets it expire. A result can still be sent."""
        self.stop_extending()
        self.abort(reason or RuntimeError("The lease has ended."))

    def abort(self, reason: BaseException) -> None:
        """Tells the handler and its transaction to stop. The lease is still extended."""
        if self.end_reason is None:
            self.end_reason = reason
            self.lost.set()
            if self.on_end is not None:
                self.on_end(self.end_reason)


@dataclass
class Leases:
    calls: Calls
    watch: EventLoopWatch
    is_async: bool
    on_loss: Callable[[Lease, str], None]

    def hold(self, response: pb.PullDeliveriesResponse, sent: float, blocked: float) -> list[Lease]:
        """Extends each lease until it is lost or has a result. `sent` and `blocked` are from the start of the pull."""
        now, seconds = time.monotonic(), (response.lease or Duration()).to_seconds()
        # Estimates how much of the leases has passed. Weir began them just before it responded, so allow a tenth of a
        # lease for the response to arrive, plus any time that the event loop was blocked. The time of a slow call may
        # instead have gone into its response, so only an extension shows whether those leases still hold.
        term = Term(sent, now - min(now - sent, self.watch.blocked() - blocked + seconds / 10) + seconds, blocked)
        pull = Pull(seconds, now, response.may_prefetch, response.may_delay_acks)
        for each in response.deliveries:
            pull.extended[each.ack_id] = Lease(
                each, asyncio.Event() if self.is_async else threading.Event(), pull, term
            )
        pull.extending = self.calls.tasks.create_task(self.keep(pull, term))
        return list(pull.extended.values())

    async def keep(self, pull: Pull, term: Term | None) -> None:
        try:
            while pull.extended and term is not None:
                # The local clock ends the leases too, because a consumer that is cut off gets no answer.
                async with asyncio.timeout(term.expiry - time.monotonic()):
                    await asyncio.sleep(term.sent + pull.seconds / EXTENSIONS_PER_LEASE - time.monotonic())
                    term = await self.extend(pull.seconds, pull.extended.values())
        except TimeoutError:
            for lease in list(pull.extended.values()):
                self.report_loss(lease, has_run_out=True)
        for lease in list(pull.extended.values()):
            lease.lose()

    async def recheck(self, leases: list[Lease]) -> None:
        """Asks Weir whether leases still hold, and are still wanted."""
        # A batch can come from thousands of pulls, so this does not use their own extensions, which take a call each.
        for start in range(0, len(leases), MAX_BATCH):
            part = leases[start : start + MAX_BATCH]
            if await self.extend(max(each.pull.seconds for each in part), part, is_recheck=True) is None:
                for lease in part:
                    lease.lose()

    async def extend(self, seconds: float, leases: Collection[Lease], *, is_recheck: bool = False) -> Term | None:
        """Retries until it succeeds. Returns None if that would not help."""
        duration, failures = Duration.from_seconds(seconds), 0
        request = pb.ExtendLeasesRequest(subscription=self.calls.subscription, lease=duration)
        while True:
            sent, request.ack_ids = time.monotonic(), [each.pulled.ack_id for each in leases if each.is_held()]
            if not request.ack_ids:
                return None
            term = Term(sent, sent + seconds, self.watch.blocked())
            try:
                with decoded_errors():
                    response = await self.calls.service.extend_leases(request)
                break
            except WeirError as error:
                if not self.calls.should_retry(error, "extend the leases of"):
                    return None
                await asyncio.sleep(min(seconds / EXTENSIONS_PER_LEASE, backoff(failures, error.retry_after)))
                failures += 1
        for lease in [each for each in leases if each.is_held()]:
            lease.is_unwanted = response.paused or lease.pulled.ack_id in response.cancelling_ack_ids
            if lease.pulled.ack_id in response.expired_ack_ids:
                self.report_loss(lease)
            elif not is_recheck:
                lease.reconfirmed, lease.term = min(lease.confirmed_since(), time.monotonic()), term
        return term

    def report_loss(self, lease: Lease, *, has_run_out: bool = False) -> None:
        """Names the likely cause and the remedy, unless the lease is already known to be lost."""
        lease.stop_extending()
        if lease.end_reason is not None:
            return
        lease.lose()
        expired = f"The lease of {lease.pull.seconds:g} s expired, so the event may be handled again."
        lengthen = "or lengthen the lease with `weir subscriptions update ID --lease`."
        if lease.is_confirmed() and not has_run_out:
            cause = "Weir ended the lease early, probably because the delivery was cancelled or its event was erased."
            remedy = "`weir deliveries get` shows what became of it."
        elif (blocked := self.watch.blocked() - lease.term.blocked) < lease.pull.seconds / EXTENSIONS_PER_LEASE:
            cause = f"{expired} Weir could not be reached in time."
            remedy = f"Check the connection and `weir status`, {lengthen}"
        elif self.is_async:
            cause = f"{expired} The event loop was blocked for {blocked:.1f} s."
            remedy = f"Move synchronous work to `asyncio.to_thread`, lower the concurrency, {lengthen}"
        else:
            cause = f"{expired} The process was paused, or other threads held the GIL, for {blocked:.1f} s."
            remedy = f"Move long computations to another process, {lengthen}"
        self.on_loss(lease, f"{cause} {remedy}")
