"""Fetches a consumer's deliveries, with one call at a time. All durations are in seconds.

There are two kinds of call. A pull leases deliveries and returns at once. A long poll waits until deliveries are due,
so a stop or a proxy may cut it off. It therefore leases nothing, unless it has a wait id, by which the consumer can
tell Weir that it was cut off.
"""

import asyncio
import secrets
import time
from collections.abc import Callable

from protobuf.wkt import Duration

from .._errors import WeirError, backoff, decoded_errors
from ..gen.weir.v1.delivery_pb import PullDeliveriesRequest
from .leases import Calls, Lease, Leases
from .presence import Presence
from .results import Results, may_delay, skipped_ids

# Shorter than the idle timeout of common proxies.
WAIT = 20.0
MIN_WAIT = 0.5
# How long the long polls stay short after one was cut off. The cause may have been a crash rather than a proxy.
SHORTENED_FOR = 3600
# A consumer that was blocked for this long between the starts of two long polls asks for no handover for a while.
LONG_BLOCK = 2
NO_HANDOVER_FOR = 3600
TIMEOUT = 30
# Stopping gives up on a pull that has taken this long.
LAST_PULL = 10


class Puller:
    def __init__(
        self,
        calls: Calls,
        presence: Presence,
        leases: Leases,
        results: Results,
        on_end: Callable[[list[Lease]], None],
        prefetches: bool,
    ) -> None:
        self.calls, self.presence, self.leases, self.results, self.on_end = calls, presence, leases, results, on_end
        self.call: asyncio.Task[None] | None = None
        # What the last response said.
        self.is_more_due = True
        self.prefetches, self.is_waiting = prefetches, False
        # A long poll keeps its id until Weir has answered it, or has been told that it was cut off.
        self.may_hand_over, self.wait_id = False, 0
        self.seen_blocked, self.no_handover_until = 0.0, 0.0
        self.is_rate_limited = False
        self.has_succeeded = False
        self.failures, self.sent, self.not_before = 0, 0.0, 0.0
        self.short_wait, self.short_until = WAIT, 0.0

    def is_ready(self) -> bool:
        return self.call is None and time.monotonic() >= self.not_before

    def carries_acks(self) -> bool:
        """Whether its next call can come soon, and can carry acknowledgements. While pulls fail, those go alone."""
        return self.failures == 0 and not self.is_waiting

    def start(self, request: PullDeliveriesRequest, acks: list[Lease]) -> None:
        """Pulls, or begins a long poll if there is no reason to pull."""
        if not self.is_more_due and may_delay(acks):
            acks = []
        self.sent, request.ack_ids = time.monotonic(), self.results.carry(acks)
        request.skipped_ack_ids, request.abandoned_wait_id = skipped_ids(acks), self.wait_id
        if not (self.is_more_due or acks):
            self.is_waiting = request.wait_only = True
            request.wait = Duration.from_seconds(self.short_wait if self.sent < self.short_until else WAIT)
            if self.wants_handover():
                self.wait_id = request.wait_id = secrets.randbits(63)
        self.call = self.calls.tasks.create_task(self.send(request, acks))

    def wants_handover(self) -> bool:
        """Deliveries that are handed to a blocked process wait for it, although other consumers may be idle."""
        blocked = self.leases.watch.blocked()
        if blocked - self.seen_blocked >= LONG_BLOCK:
            self.no_handover_until = time.monotonic() + NO_HANDOVER_FOR
        self.seen_blocked = blocked
        return self.may_hand_over and self.prefetches and time.monotonic() >= self.no_handover_until

    def stop(self) -> None:
        """Cancels a long poll, or a pull that seems to hang."""
        if self.call is not None and (self.is_waiting or time.monotonic() >= self.sent + LAST_PULL):
            self.call.cancel()
            self.call = None
        # The stop itself is reported only once the handlers have finished, which can take long.
        if self.call is None and self.wait_id:
            self.calls.tasks.create_task(self.presence.insist(abandoned_wait_id=self.wait_id))
            self.wait_id = 0

    async def send(self, request: PullDeliveriesRequest, acks: list[Lease]) -> None:
        blocked, leased, expired = self.leases.watch.blocked(), [], None
        try:
            with decoded_errors():
                response = await self.calls.service.pull_deliveries(
                    request, headers=self.presence.headers, timeout_ms=TIMEOUT * 1000
                )
        except WeirError as error:
            now = time.monotonic()
            # Weir's own errors have a reason, so a proxy may have cut this call off. If it did so after 10 s, the
            # next long polls last 5 s.
            if request.wait is not None and error.reason is None and (half := (now - self.sent) / 2) >= MIN_WAIT:
                self.short_wait, self.short_until = min(half, request.wait.to_seconds()), now + SHORTENED_FOR
            if self.calls.should_retry(error, "pull from"):
                self.not_before = now + backoff(self.failures, error.retry_after)
            self.failures, self.is_more_due = self.failures + 1, True
        else:
            self.failures, self.is_more_due = 0, response.more_due
            self.may_hand_over, self.wait_id = response.may_hand_over, 0
            self.is_rate_limited = response.rate_limited
            self.has_succeeded = True
            expired = response.expired_ack_ids
            if response.deliveries:
                # A pull that finds several shows a busy queue, where pulling again is quicker than waiting to be woken.
                response.may_delay_acks &= self.prefetches and (len(response.deliveries) == 1 or self.is_waiting)
                waited = (response.waited or Duration()).to_seconds()
                leased = self.leases.hold(response, min(self.sent + waited, time.monotonic()), blocked)
            elif request.wait is not None and not response.more_due:
                # The pause prevents a busy loop, because a server that is shutting down ends every long poll at once.
                self.not_before = self.sent + backoff(0)
        self.call, self.is_waiting = None, False
        self.results.end_carry(acks, expired)
        self.on_end(leased)
