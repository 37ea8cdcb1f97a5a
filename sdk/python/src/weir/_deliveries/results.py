"""Tells Weir how each lease of a consumer has ended. All durations are in seconds."""

import asyncio
import math
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from datetime import datetime
from itertools import islice
from typing import Literal, NamedTuple

from connectrpc.code import Code
from protobuf.wkt import Duration, Timestamp

from .._errors import WeirError, backoff, decoded_errors
from .._inbox.errors import InboxError
from .._redaction import shown_cause, without_query_values
from ..gen.weir.v1 import delivery_pb as pb
from .handler import PostponeDelivery, RejectDelivery, RetryDelivery
from .leases import MAX_BATCH, Calls, Lease, Leases

# How long acknowledgements wait for a pull that can carry them, or for more of them.
LINGER = 0.1
# If that pull has not returned after this long, they are sent again by themselves.
MAX_CARRY = 1
# What Weir keeps of an error.
MAX_ERROR_BYTES = 4096
MAX_ERRORS = 10
# Failures with different errors need a call each, and a batch can have thousands.
MAX_CALLS = 16
# The longest backoff that Weir accepts.
MAX_BACKOFF = 300


class Result(NamedTuple):
    """Equal results are reported in one call."""

    kind: Literal["ack", "nack", "reject", "release"]
    error: str = ""
    delay: float | None = None
    until: datetime | None = None
    """Makes a release a postponement."""
    backoff: float | None = None
    """Lets other deliveries go first after a release."""


ACK, RELEASE, BACK_OFF = Result("ack"), Result("release"), Result("release", backoff=5)


def result_of(error: BaseException) -> Result:
    if isinstance(error, PostponeDelivery):
        return Result("release", delay=error.delay, until=error.until)
    delay = error.delay if isinstance(error, RetryDelivery) else None
    return Result("reject" if isinstance(error, RejectDelivery) else "nack", describe(error), delay)


def release_at_expiry(lease: Lease) -> Result:
    """Uses no attempt, but keeps the delivery from other consumers for the rest of its lease."""
    return Result("release", backoff=min(max(math.ceil(lease.term.expiry - time.monotonic()), 1), MAX_BACKOFF))


def skipped_ids(acks: Iterable[Lease]) -> list[str]:
    return [lease.pulled.ack_id for lease in acks if not lease.was_handled]


def describe(error: BaseException) -> str:
    """The errors that a traceback would show, the root cause first, without an ORM's query parameters."""
    seen: list[BaseException] = []
    texts: list[bytes] = []

    def visit(each: BaseException | None, prefix: str) -> None:
        if each is None or len(seen) == MAX_ERRORS or any(each is other for other in seen):
            return
        seen.append(each)
        text = "".join(traceback.format_exception_only(each)).strip().removeprefix(f"{RejectDelivery.__module__}.")
        # Its advice matters more than its cause, and a list of deliveries shows only the start of an error.
        if each is error and isinstance(each, InboxError) and each.reason == "NOT_COMMITTED":
            texts.append(without_query_values(text).encode(errors="replace"))
            visit(shown_cause(each), " Cause: ")
            return
        start = len(texts)
        visit(shown_cause(each), prefix)
        separator = "; which caused " if len(texts) > start else prefix
        texts.append((separator + without_query_values(text)).encode(errors="replace"))
        for number, member in enumerate(each.exceptions if isinstance(each, BaseExceptionGroup) else (), 1):
            visit(member, f"; [{number}] ")

    visit(error, "")
    # A long message must leave room for the others.
    share = MAX_ERROR_BYTES // len(texts) if sum(map(len, texts)) > MAX_ERROR_BYTES else None
    return b"".join(text[:share] for text in texts).decode(errors="ignore")


def may_delay(acks: Iterable[Lease]) -> bool:
    """Whether none of these acknowledgements is worth a call of its own."""
    return all(lease.pull.may_delay_acks for lease in acks)


class Results:
    """Each call begins with the oldest unconfirmed result of its kind, so a run is acknowledged in order."""

    def __init__(
        self,
        calls: Calls,
        leases: Leases,
        on_reported: Callable[[Lease], None],
        on_refusal: Callable[[Exception, Lease], None],
    ) -> None:
        self.calls, self.leases, self.on_reported, self.on_refusal = calls, leases, on_reported, on_refusal
        # The results that the consumer waits for, each with the time at which it was added.
        self.unreported: dict[Lease, float] = {}
        # The results that Weir has not confirmed, oldest first, each with the number of times that it was sent.
        self.queues = defaultdict[Result, Counter[Lease]](Counter)
        self.sending: set[Result] = set()
        self.carried_until = 0.0

    def add(self, lease: Lease, result: Result) -> None:
        """Also for a lost lease, because Weir accepts a result until it has recorded the expiry."""
        lease.stop_extending()
        self.unreported[lease], self.queues[result][lease] = time.monotonic(), 0

    def refuse(self, lease: Lease, reason: str) -> Result:
        """A refused postponement is a failed attempt. It must not stop the consumer, as other permanent errors do."""
        error = RuntimeError(f"The delivery cannot be postponed. {reason}")
        self.on_refusal(error, lease)
        return result_of(error)

    def ready_acks(self) -> list[Lease]:
        """Those that a pull could carry now."""
        return [] if ACK in self.sending else list(islice(self.queues[ACK], MAX_BATCH))

    def carry(self, acks: list[Lease]) -> list[str]:
        self.carried_until = time.monotonic() + MAX_CARRY if acks else 0
        return self.begin(ACK, acks)

    def end_carry(self, acks: list[Lease], expired: list[str] | None) -> None:
        """`expired` is None if the pull failed."""
        self.carried_until = 0
        if expired is not None:
            self.confirm(ACK, acks, expired)

    def flush(self, *, expects_pull: bool, is_awaited: bool) -> None:
        """Sends all results but the acknowledgements that a pull carries, or that may wait a little longer."""
        now = time.monotonic()
        for result, queue in self.queues.items():
            if len(self.sending) >= MAX_CALLS and result != ACK:
                continue
            added = next((self.unreported[lease] for lease in queue if lease in self.unreported), None)
            if added is None or result in self.sending:
                continue
            may_linger = not is_awaited and (expects_pull or may_delay(queue))
            if result != ACK or now >= max(self.carried_until, added + LINGER if may_linger else 0):
                self.sending.add(result)
                self.calls.tasks.create_task(self.send_batch(result))

    def begin(self, result: Result, batch: list[Lease]) -> list[str]:
        self.queues[result].update(batch)
        return [lease.pulled.ack_id for lease in batch]

    def confirm(self, result: Result, batch: list[Lease], expired: list[str]) -> None:
        for lease in batch:
            is_first_call = self.queues[result].pop(lease, 0) == 1
            # If a repeated call finds that the lease has ended, the first may have been recorded, and only its
            # response lost.
            self.settle(lease, is_lost=lease.pulled.ack_id in expired and (is_first_call or lease.term.has_run_out()))

    def settle(self, lease: Lease, *, is_lost: bool) -> None:
        if self.unreported.pop(lease, None) is not None:
            if is_lost:
                self.leases.report_loss(lease)
            self.on_reported(lease)

    async def send_batch(self, result: Result) -> None:
        """Retries until it succeeds, or the consumer waits for none of the queue."""
        queue, failures = self.queues[result], 0
        while awaited := [lease for lease in queue if lease in self.unreported]:
            batch = list(islice(queue, MAX_BATCH))
            try:
                self.confirm(result, batch, await self.send(result, self.begin(result, batch), skipped_ids(batch)))
                break
            except WeirError as error:
                if result.until is not None and error.code in (Code.INVALID_ARGUMENT, Code.FAILED_PRECONDITION):
                    for lease in awaited:
                        del queue[lease]
                        self.add(lease, self.refuse(lease, str(error)))
                    break
                if self.calls.should_retry(error, "report a result to"):
                    await asyncio.sleep(min(backoff(failures, error.retry_after), self.time_left(awaited[-1], result)))
                    failures += 1
                    awaited = [lease for lease in awaited if self.time_left(lease, result) <= 0]
                # The results stay in the queue, so that later results cannot reach Weir before them.
                for lease in awaited:
                    self.settle(lease, is_lost=lease.term.has_run_out())
        self.sending.remove(result)
        if result != ACK and self.unreported.keys().isdisjoint(queue):
            del self.queues[result]

    def time_left(self, lease: Lease, result: Result) -> float:
        """A result is retried until its lease must have expired, and an acknowledgement at least until the stop."""
        if result == ACK and not self.calls.should_stop():
            return math.inf
        return self.unreported.get(lease, -math.inf) + lease.pull.seconds - time.monotonic()

    async def send(self, result: Result, ids: list[str], skipped: list[str]) -> list[str]:
        """Returns the ack ids whose leases had ended."""
        service, name, text = self.calls.service, self.calls.subscription, result.error
        delay = None if result.delay is None else Duration.from_seconds(result.delay)
        with decoded_errors():
            if result.kind == "release":
                release = pb.ReleaseDeliveriesRequest(subscription=name, ack_ids=ids, delay=delay)
                if result.until is not None and delay is None:
                    release.due_time = Timestamp.from_datetime(result.until)
                release.backoff = None if result.backoff is None else Duration.from_seconds(result.backoff)
                return (await service.release_deliveries(release)).expired_ack_ids
            if result.kind == "reject":
                rejection = pb.RejectDeliveriesRequest(subscription=name, ack_ids=ids, error=text)
                return (await service.reject_deliveries(rejection)).expired_ack_ids
            if result.kind == "ack":
                ack = pb.AckDeliveriesRequest(subscription=name, ack_ids=ids, skipped_ack_ids=skipped)
                return (await service.ack_deliveries(ack)).expired_ack_ids
            nack = pb.NackDeliveriesRequest(subscription=name, ack_ids=ids, error=text, delay=delay)
            return (await service.nack_deliveries(nack)).expired_ack_ids
