"""Pulls deliveries, runs a handler for each in a thread, and keeps their leases meanwhile."""

import inspect
import logging
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from functools import partial

from protobuf.wkt import Duration

from ._errors import WeirError, backoff, call, is_retryable
from ._event import Event, to_event
from .gen.weir.v1 import delivery_pb as pb
from .gen.weir.v1.delivery_connect import DeliveryServiceClientSync

log = logging.getLogger("weir")

MAX_BATCH = 500
# In seconds. It is short because stopping lets a pull finish: an abandoned pull would cost its deliveries an attempt.
PULL_WAIT = 2
# A lease is extended this many times within its duration, so that it survives a failed call.
EXTENSIONS_PER_LEASE = 3
# These carry no RetryInfo, but are not caused by the request.
TRANSIENT_REASONS = ("INTERNAL", "CANCELLED")


@dataclass(frozen=True)
class Delivery:
    """The delivery that a handler is working on."""

    name: str
    """The resource name, "subscriptions/{id}/deliveries/{id}". It is the same for every attempt."""
    attempt: int
    """The number of this attempt, from 1."""
    lease_lost: threading.Event = field(default_factory=threading.Event, repr=False)
    """Set if the lease has ended or has reached `max_lease`. Another consumer may then receive the event."""


@dataclass
class Consumer:
    """One run of `Client.consume`."""

    service: DeliveryServiceClientSync
    subscription: str
    handler: Callable[[Event, Delivery], object]
    concurrency: int
    max_lease: float
    stopping: threading.Event = field(default_factory=threading.Event)
    fatal: BaseException | None = None

    def run(self, stop: threading.Event) -> None:
        with ThreadPoolExecutor(1, "weir-pull") as puller:
            pulling = puller.submit(self.pull_until_stopped, stop)
            try:
                pulling.add_done_callback(lambda _: self.stopping.set())
                # Signal handlers run in this thread, so it holds no lock that `stop.set()` would wait for.
                while not stop.is_set() and not self.stopping.is_set():
                    time.sleep(0.05)
            finally:
                self.stopping.set()
        pulling.result()
        if self.fatal is not None:
            raise self.fatal

    def fail(self, error: BaseException) -> None:
        self.fatal = self.fatal or error
        self.stopping.set()

    def should_retry(self, error: WeirError, action: str) -> bool:
        """Stops the consumer if a retry would not help."""
        if is_retryable(error) or error.reason in TRANSIENT_REASONS:
            log.warning("Could not %s %s: %s", action, self.subscription, error)
            return True
        self.fail(error)
        return False

    def pull_until_stopped(self, stop: threading.Event) -> None:
        busy: set[Future[None]] = set()
        failures = 0
        pull = partial(self.service.pull_deliveries, timeout_ms=(PULL_WAIT + 10) * 1000)
        with ThreadPoolExecutor(self.concurrency, "weir-handler") as pool:
            while True:
                busy = wait(busy, None if len(busy) == self.concurrency else 0, FIRST_COMPLETED).not_done
                if stop.is_set() or self.stopping.is_set():
                    return
                request = pb.PullDeliveriesRequest(
                    subscription=self.subscription,
                    max_count=min(self.concurrency - len(busy), MAX_BATCH),
                    wait=Duration(seconds=PULL_WAIT),
                )
                try:
                    response = call(pull, request)
                except WeirError as error:
                    if self.should_retry(error, "pull from"):
                        self.stopping.wait(backoff(failures, error.retry_after))
                    failures += 1
                    continue
                failures = 0
                if not response.deliveries or response.lease is None:
                    # A server that is shutting down ends every wait at once.
                    self.stopping.wait(backoff(0))
                    continue
                leases = Leases(self, response.deliveries, response.lease.to_seconds())
                threading.Thread(target=leases.extend_while_running, name="weir-leases", daemon=True).start()
                busy |= {pool.submit(self.handle, pulled, leases) for pulled in response.deliveries}

    def handle(self, pulled: pb.PulledDelivery, leases: "Leases") -> None:
        failure = None
        try:
            result = self.handler(to_event(pulled.event), leases.deliveries[pulled.ack_id])
            if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
                unfinished = TypeError("The handler returned a coroutine or generator, so its work was not done.")
                self.fail(unfinished)
                raise unfinished
        except BaseException as error:
            log.exception("The handler failed on %s", pulled.name)
            # Weir keeps 4 KiB.
            failure = "".join(traceback.format_exception_only(error)).strip()[:4096].encode(errors="replace").decode()
            if not isinstance(error, Exception):
                self.fail(error)
        leases.end(pulled.ack_id, failure)


class Leases:
    """The leases of one pull."""

    def __init__(self, consumer: Consumer, pulled: list[pb.PulledDelivery], seconds: float) -> None:
        self.consumer = consumer
        self.seconds = seconds
        self.deliveries = {each.ack_id: Delivery(each.name, each.attempt) for each in pulled}
        self.running = set(self.deliveries)
        self.lock = threading.Lock()
        self.all_ended = threading.Event()

    def release(self, ack_ids: list[str], *, is_lost: bool) -> None:
        with self.lock:
            for ack_id in self.running.intersection(ack_ids):
                self.running.remove(ack_id)
                if is_lost:
                    self.deliveries[ack_id].lease_lost.set()
            if not self.running:
                self.all_ended.set()

    def extend_while_running(self) -> None:
        consumer = self.consumer
        limit = time.monotonic() + consumer.max_lease
        delay = interval = self.seconds / EXTENSIONS_PER_LEASE
        failures = 0
        while not self.all_ended.wait(min(delay, limit - time.monotonic())):
            with self.lock:
                ack_ids = list(self.running)
            if not ack_ids or time.monotonic() >= limit:
                self.release(ack_ids, is_lost=True)
                return
            lease = Duration.from_seconds(self.seconds)
            request = pb.ExtendLeasesRequest(subscription=consumer.subscription, ack_ids=ack_ids, lease=lease)
            try:
                self.release(call(consumer.service.extend_leases, request).expired_ack_ids, is_lost=True)
                delay, failures = interval, 0
            except WeirError as error:
                if not consumer.should_retry(error, "extend the leases of"):
                    self.release(ack_ids, is_lost=True)
                delay, failures = min(interval, backoff(failures, error.retry_after)), failures + 1

    def end(self, ack_id: str, failure: str | None) -> None:
        """Acks or nacks. Retries until the lease must have expired; Weir then hands the delivery out again."""
        self.release([ack_id], is_lost=False)
        service, subscription = self.consumer.service, self.consumer.subscription
        expiry, failures = time.monotonic() + self.seconds, 0
        while time.monotonic() < expiry:
            try:
                if failure is None:
                    call(service.ack_deliveries, pb.AckDeliveriesRequest(subscription=subscription, ack_ids=[ack_id]))
                else:
                    request = pb.NackDeliveriesRequest(subscription=subscription, ack_ids=[ack_id], error=failure)
                    call(service.nack_deliveries, request)
                return
            except WeirError as error:
                if not self.consumer.should_retry(error, "report a result to"):
                    return
                time.sleep(max(0.0, min(backoff(failures, error.retry_after), expiry - time.monotonic())))
                failures += 1
