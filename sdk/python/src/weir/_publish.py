"""Publishes events in order, one batch at a time, and retries transient failures."""

import time
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Literal

from connectrpc.code import Code

from ._errors import TRANSIENT_CODES, WeirError, backoff, call, error_of_status, is_retryable
from ._new_event import NewEvent, to_message, with_id_and_time
from .gen.weir.v1.event_pb import Receipt
from .gen.weir.v1.ingest_connect import IngestServiceClientSync
from .gen.weir.v1.ingest_pb import BatchCreateEventsRequest, EventResult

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
    """An event was not acknowledged. The code, reason and violations are those of its last attempt."""

    outcome: Literal["refused", "unknown"]
    """With "refused", the event was not published. With "unknown", it may have been."""
    event: NewEvent
    """The event with its id and time. Publishing this again is safe, because it is stored once."""


class BatchError(WeirError):
    """Some events of `publish_all` were not acknowledged. The code, reason and violations are those of the first."""

    results: Sequence[Receipt | PublishError]
    """The result of each event, in the order given."""


class Entry:
    """An event, and what is known about it so far."""

    def __init__(self, event: NewEvent) -> None:
        self.event = with_id_and_time(event)
        self.message = to_message(self.event)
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


def publish(
    ingest: IngestServiceClientSync, events: Iterable[NewEvent], retry_for: float
) -> list[Receipt | PublishError]:
    """Returns the result of each event. Gives up once no event has been settled for `retry_for` seconds."""
    if not retry_for >= 0:
        raise ValueError(f"retry_for must be 0 or more seconds, not {retry_for}.")
    entries = [Entry(event) for event in events]
    queue = deque(entries)
    limit, failures, deadline = BATCH_EVENTS, 0, time.monotonic() + retry_for
    while queue:
        batch = take(queue, limit)
        try:
            response = call(ingest.batch_create_events, BatchCreateEventsRequest(events=[e.message for e in batch]))
            results = [*response.results, *[EventResult()] * len(batch)]
            outcomes = [outcome_of(result) for result in results[: len(batch)]]
        except WeirError as error:
            if len(batch) > 1 and error.reason in ("TOO_LARGE", "MESSAGE_TOO_LARGE"):
                limit = len(batch) // 2
                queue.extendleft(reversed(batch))
                continue
            outcomes = [error] * len(batch)

        retries, retry_after = [], 0.0
        for entry, outcome in zip(batch, outcomes, strict=True):
            entry.last = outcome
            if isinstance(outcome, WeirError):
                entry.may_be_published |= is_outcome_unknown(outcome)
                if is_retryable(outcome):
                    retries.append(entry)
                    retry_after = max(retry_after, outcome.retry_after or 0.0)
        if len(retries) < len(batch):
            failures, deadline = 0, time.monotonic() + retry_for
        if retries:
            failures += 1
            left = deadline - time.monotonic()
            if retry_after >= left:
                break
            time.sleep(min(backoff(failures, retry_after), left))
            # At the front, so that no later event with the same key overtakes them.
            queue.extendleft(reversed(retries))
    return [entry.result() for entry in entries]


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
    # Connect's HTTP client raises ConnectionError only if it could not connect.
    if isinstance(error.__cause__, ConnectionError):
        return False
    if error.reason is None:
        return error.code in TRANSIENT_CODES
    return error.code not in NOT_PUBLISHED_CODES and error.reason not in NOT_PUBLISHED_REASONS
