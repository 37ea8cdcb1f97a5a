"""Decides how events are published: in order, one batch at a time, and with retries of transient failures."""

import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Literal

from connectrpc.code import Code

from ._errors import TRANSIENT_CODES, WeirError, backoff, error_of_status, is_retryable
from ._new_event import NewEvent, has_copied_key, to_message, with_derived_key, with_id_and_time, write_time_as_text
from .gen.weir.v1.event_pb import Receipt
from .gen.weir.v1.ingest_pb import BatchCreateEventsRequest, BatchCreateEventsResponse, EventResult

BATCH_EVENTS = 256
BATCH_BYTES = 1_000_000

# With these, Weir guarantees that nothing was published.
NOT_PUBLISHED_CODES = {
    Code.INVALID_ARGUMENT,
    Code.OUT_OF_RANGE,
    Code.UNAUTHENTICATED,
    Code.PERMISSION_DENIED,
    Code.UNIMPLEMENTED,
    Code.RESOURCE_EXHAUSTED,
}
NOT_PUBLISHED_REASONS = {"PRODUCER_UNAVAILABLE", "KEYS_UNAVAILABLE", "TOKEN_CAPACITY", "BODY_CAPACITY", "NOT_FOUND"}


class PublishError(WeirError):
    """An event was not acknowledged. The code, reason and violations come from the last attempt."""

    outcome: Literal["refused", "unknown"]
    """With "refused", the event was not published. With "unknown", the event may have been published."""
    event: NewEvent
    """The event with its id and time. Publishing it again is safe, because Weir stores duplicates once."""


class BatchError(WeirError):
    """Some events of `publish_all` were not acknowledged.

    The code, reason and violations come from the first of the errors.
    """

    results: Sequence[Receipt | PublishError]
    """The result of each event, in the order given."""


class Entry:
    """An event, and what is known about it so far."""

    def __init__(self, event: NewEvent) -> None:
        self.event = with_id_and_time(with_derived_key(event))
        self.message = to_message(self.event)
        if has_copied_key(event):
            write_time_as_text(self.message)
        self.size = len(self.message.to_binary())
        self.last: Receipt | WeirError = WeirError("It was not sent, because earlier events timed out.")
        self.may_be_published = False

    def result(self) -> Receipt | PublishError:
        if isinstance(self.last, Receipt):
            return self.last
        summary = "may have been published" if self.may_be_published else "was not published"
        error = PublishError(f"Event {self.message.id!r} from {self.message.source!r} {summary}: {self.last}")
        vars(error).update(vars(self.last))
        error.outcome = "unknown" if self.may_be_published else "refused"
        error.event = self.event
        error.__cause__ = self.last.__cause__
        return error


class Publication:
    """One call of `publish` or `publish_all`, without its I/O: a client sends each request, and records the response.

    It gives up once no event has been settled for `retry_for` seconds. `has_succeeded` says whether any call of the
    client has succeeded.
    """

    def __init__(self, events: Iterable[NewEvent], retry_for: float, has_succeeded: Callable[[], bool]) -> None:
        if isinstance(events, Mapping):
            raise TypeError("publish_all takes a list of events. For one event, use publish.")
        if not retry_for >= 0:
            raise ValueError(f"retry_for must be 0 or more seconds, not {retry_for}.")
        self.entries = [Entry(event) for event in events]
        self.queue = deque(self.entries)
        self.batch: list[Entry] = []
        self.limit = BATCH_EVENTS
        self.retry_for = retry_for
        self.has_succeeded = has_succeeded
        self.failures, self.deadline = 0, time.monotonic() + retry_for

    def next_request(self) -> BatchCreateEventsRequest:
        """Takes the next batch from `queue`, which must not be empty."""
        self.batch = take(self.queue, self.limit)
        return BatchCreateEventsRequest(events=[entry.message for entry in self.batch])

    def record(self, response: BatchCreateEventsResponse | WeirError) -> float:
        """Takes the response to the last request, and returns the seconds to wait before the next."""
        batch = self.batch
        if not isinstance(response, WeirError):
            results = [*response.results, *[EventResult()] * len(batch)]
            outcomes = [outcome_of(result) for result in results[: len(batch)]]
        elif len(batch) > 1 and response.reason in ("TOO_LARGE", "MESSAGE_TOO_LARGE"):
            self.limit = len(batch) // 2
            self.queue.extendleft(reversed(batch))
            return 0
        else:
            outcomes = [response] * len(batch)

        retries, retry_after = [], 0.0
        for entry, outcome in zip(batch, outcomes, strict=True):
            entry.last = outcome
            if isinstance(outcome, WeirError):
                entry.may_be_published |= is_outcome_unknown(outcome)
                if is_retryable(outcome, has_succeeded=self.has_succeeded()):
                    retries.append(entry)
                    retry_after = max(retry_after, outcome.retry_after or 0.0)
        if len(retries) < len(batch):
            self.failures, self.deadline = 0, time.monotonic() + self.retry_for
        if not retries:
            return 0
        self.failures += 1
        left = self.deadline - time.monotonic()
        if retry_after >= left:
            self.queue.clear()
            return 0
        # At the front, so that no later event with the same key overtakes them.
        self.queue.extendleft(reversed(retries))
        return min(backoff(self.failures, retry_after), left)

    def give_up(self, cause: WeirError) -> None:
        """Fails the events that are left, without another attempt."""
        while self.queue:
            self.queue.pop().last = cause

    def receipt(self) -> Receipt:
        """Returns the receipt of the only event, or raises its PublishError."""
        result = self.entries[0].result()
        if isinstance(result, PublishError):
            raise result
        return result

    def receipts(self) -> list[Receipt]:
        """Returns a receipt for each event, or raises a BatchError."""
        results = [entry.result() for entry in self.entries]
        if failed := [result for result in results if isinstance(result, PublishError)]:
            first = failed[0]
            error = BatchError(f"{len(failed)} of {len(results)} events were not acknowledged. {first}")
            error.code, error.reason, error.violations = first.code, first.reason, first.violations
            error.results = results
            raise error
        return [result for result in results if isinstance(result, Receipt)]


def take(queue: deque[Entry], limit: int) -> list[Entry]:
    batch = [queue.popleft()]
    size = batch[0].size
    while queue and len(batch) < limit and (size := size + queue[0].size) <= BATCH_BYTES:
        batch.append(queue.popleft())
    return batch


def outcome_of(result: EventResult) -> Receipt | WeirError:
    if result.outcome is None:
        return WeirError("The response has no result for the event.")
    outcome = result.outcome.value
    return outcome if isinstance(outcome, Receipt) else error_of_status(outcome)


def is_outcome_unknown(error: WeirError) -> bool:
    # The transport raises ConnectionError only if it could not connect.
    if isinstance(error.__cause__, ConnectionError):
        return False
    if error.reason is None:
        return error.code in TRANSIENT_CODES
    return error.code not in NOT_PUBLISHED_CODES and error.reason not in NOT_PUBLISHED_REASONS
