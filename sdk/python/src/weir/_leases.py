"""Extends the leases of a consumer, and tells Weir how each has ended."""

import asyncio
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from connectrpc.code import Code
from protobuf.wkt import Duration

from ._errors import WeirError, backoff, decoded_errors
from ._handler import AsyncDelivery, Delivery, RejectDelivery, RetryDelivery
from .gen.weir.v1 import delivery_pb as pb
from .gen.weir.v1.delivery_connect import DeliveryServiceClient

MAX_BATCH = 500
# A lease is extended this many times within its duration, so that it survives a failed call.
EXTENSIONS_PER_LEASE = 3


class Result(NamedTuple):
    """Equal results are reported in one call."""

    kind: Literal["ack", "nack", "reject", "release"]
    error: str = ""
    delay: float | None = None


def result_of(error: BaseException) -> Result:
    text = "".join(traceback.format_exception_only(error)).strip().removeprefix(f"{RejectDelivery.__module__}.")
    # Weir keeps 4 KiB.
    text = text[:4096].encode(errors="replace").decode()
    delay = error.delay if isinstance(error, RetryDelivery) else None
    return Result("reject" if isinstance(error, RejectDelivery) else "nack", text, delay)


@dataclass
class Pull:
    """What the leases of one response share. Times are those of time.monotonic."""

    seconds: float
    received: float
    expiry: float
    may_release: bool
    extended: dict[str, "Lease"] = field(default_factory=dict)
    extending: asyncio.Task[None] = field(init=False)


@dataclass(eq=False)
class Lease:
    pulled: pb.PulledDelivery
    delivery: Delivery | AsyncDelivery
    pull: Pull
    began: float | None = None

    def run_time(self) -> float:
        """The seconds since its handler began."""
        return 0 if self.began is None else time.monotonic() - self.began

    def stop_extending(self) -> None:
        if self.pull.extended.pop(self.pulled.ack_id, None) and not self.pull.extended:
            self.pull.extending.cancel()

    def lose(self) -> None:
        self.stop_extending()
        self.delivery.lease_lost.set()


@dataclass
class Leases:
    """Makes its calls in the background, as tasks of `tasks`."""

    service: DeliveryServiceClient
    subscription: str
    tasks: asyncio.TaskGroup
    should_retry: Callable[[WeirError, str], bool]
    on_reported: Callable[[Lease], None]
    unreported: dict[Lease, float] = field(default_factory=dict)
    """Those with a result that Weir has not confirmed, each with the time at which to give up."""
    queues: dict[Result, list[Lease]] = field(default_factory=dict)

    def hold(
        self, response: pb.PullDeliveriesResponse, sent: float, delivery_class: type[Delivery | AsyncDelivery]
    ) -> list[Lease]:
        """Extends each lease until it is lost or has a result. `sent` is when the pull began."""
        now, seconds = time.monotonic(), (response.lease or Duration()).to_seconds()
        # The leases began at some time during the call, and near its end if it had to wait.
        pull = Pull(seconds, now, now - min(now - sent, seconds / 10) + seconds, response.may_prefetch)
        for each in response.deliveries:
            pull.extended[each.ack_id] = Lease(each, delivery_class(each.name, each.attempt), pull)
        pull.extending = self.tasks.create_task(self.keep(pull))
        return list(pull.extended.values())

    async def keep(self, pull: Pull) -> None:
        # The local clock ends the leases too, because a consumer that is cut off gets no answer.
        with suppress(TimeoutError):
            while pull.extended:
                async with asyncio.timeout(pull.expiry - time.monotonic()):
                    await asyncio.sleep(pull.expiry - pull.seconds * (1 - 1 / EXTENSIONS_PER_LEASE) - time.monotonic())
                    if not await self.extend(pull):
                        break
        for lease in list(pull.extended.values()):
            lease.lose()

    async def extend(self, pull: Pull) -> bool:
        """Retries until it succeeds. Returns False if that would not help."""
        request = pb.ExtendLeasesRequest(subscription=self.subscription, lease=Duration.from_seconds(pull.seconds))
        failures = 0
        while True:
            sent, request.ack_ids = time.monotonic(), list(pull.extended)
            try:
                with decoded_errors():
                    response = await self.service.extend_leases(request)
                break
            except WeirError as error:
                if not self.should_retry(error, "extend the leases of"):
                    return False
                await asyncio.sleep(min(pull.seconds / EXTENSIONS_PER_LEASE, backoff(failures, error.retry_after)))
                failures += 1
        pull.expiry = sent + pull.seconds
        for ack_id in pull.extended.keys() & response.expired_ack_ids:
            pull.extended[ack_id].lose()
        return True

    def report(self, lease: Lease, result: Result) -> None:
        """Also for a lost lease, which Weir may still accept. It is retried until the lease must have expired."""
        lease.stop_extending()
        self.unreported[lease] = time.monotonic() + lease.pull.seconds
        if result in self.queues:
            self.queues[result].append(lease)
        else:
            self.queues[result] = [lease]
            self.tasks.create_task(self.drain(result))

    async def drain(self, result: Result) -> None:
        queue, failures = self.queues[result], 0
        while done := queue[:MAX_BATCH]:
            try:
                await self.send(result, [lease.pulled.ack_id for lease in done])
                failures = 0
            except WeirError as error:
                if self.should_retry(error, "report a result to"):
                    left = self.unreported[done[-1]] - time.monotonic()
                    await asyncio.sleep(min(backoff(failures, error.retry_after), left))
                    failures += 1
                    done = [lease for lease in done if self.unreported[lease] <= time.monotonic()]
            for lease in done:
                queue.remove(lease)
                del self.unreported[lease]
                self.on_reported(lease)
        del self.queues[result]

    async def send(self, result: Result, ids: list[str]) -> None:
        service, name, text = self.service, self.subscription, result.error
        try:
            with decoded_errors():
                if result.kind == "ack":
                    await service.ack_deliveries(pb.AckDeliveriesRequest(subscription=name, ack_ids=ids))
                elif result.kind == "release":
                    await service.release_deliveries(pb.ReleaseDeliveriesRequest(subscription=name, ack_ids=ids))
                elif result.kind == "reject":
                    rejection = pb.RejectDeliveriesRequest(subscription=name, ack_ids=ids, error=text)
                    await service.reject_deliveries(rejection)
                else:
                    delay = None if result.delay is None else Duration.from_seconds(result.delay)
                    request = pb.NackDeliveriesRequest(subscription=name, ack_ids=ids, error=text, delay=delay)
                    await service.nack_deliveries(request)
        except WeirError as error:
            if error.code != Code.UNIMPLEMENTED or result.kind in ("ack", "nack"):
                raise
            # The server is of Weir 0.5. What it cannot release expires, because a nack could use the last attempt.
            if result.kind == "reject":
                await self.send(Result("nack", text), ids)
