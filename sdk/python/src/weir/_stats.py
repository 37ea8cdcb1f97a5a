"""Implements `stats` for both clients. The rules are those of sdk/stats/stats.ts."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any, TypedDict
from zoneinfo import ZoneInfo

from connectrpc.code import Code
from connectrpc.errors import ConnectError

from ._errors import WeirError, backoff, is_retryable
from ._event import Event, to_datetime, to_event
from .gen.weir.v1.search_pb import (
    AggregateChunk,
    AggregateEventsRequest,
    AggregateEventsResponse,
    AggregateGroup,
    AggregateResult,
)

MAX_ATTEMPTS = 7
MAX_INT32 = 2**31 - 1
TEXT_OPTIONS = ("sum", "avg", "min", "max", "percentile_of", "distinct", "order_by")


class StatsOptions(TypedDict, total=False):
    """What `stats` computes. Fields are written as in filters."""

    by: Sequence[str]
    """Up to three fields to group by, such as "data.route", or periods: minute, 5m, 10m, 15m, 30m, hour, day, week
    or month. A path with [*], such as "data.lines[*].sku", puts each element of the array into its own group."""
    time_zone: str | ZoneInfo
    """The time zone of the periods, such as "Europe/Berlin". Default: UTC."""
    sum: str | None
    """The field to sum: "data.PATH", which may include [*], or "ext.NAME"."""
    avg: str | None
    min: str | None
    max: str | None
    percentile_of: str | None
    percentiles: Sequence[float] | None
    """Up to ten ranks from 0 to 100, for `percentile_of`. Default: 50, 95 and 99."""
    distinct: str | None
    """The field whose different values to count, such as "subject"."""
    latest: bool
    """Whether to return each group's newest event by time, with its data."""
    limit: int | None
    """Returns only the first groups, at most 100,000. Without a limit, the events may form only 10,000 groups."""
    order_by: str | None
    """Either "key", "count" or a requested value such as "p95". It is ascending unless " desc" follows."""


@dataclass(frozen=True, kw_only=True)
class Totals:
    """The totals of a set of events. A value is None if it was not requested."""

    count: int
    """The number of events, including those in `missing`, `not_numbers` and `erased`."""
    sum: Decimal | None
    """The exact sum."""
    avg: Decimal | None
    """The average, rounded to at least 20 significant digits. Like `min` and `max`, None if there is no number."""
    min: Decimal | None
    max: Decimal | None
    percentiles: Mapping[str, Decimal]
    """The percentiles by names such as "p95" and "p99.9". Empty if there is no number."""
    distinct: int | None
    """The number of different values, compared as text."""
    missing: int
    """How many events lack a field to compute with, or have a payload that cannot be read."""
    not_numbers: int
    """How many events have something else where a number is needed, such as null or "1,000"."""
    erased: int
    """How many events are erased. They have no numbers."""


@dataclass(frozen=True, kw_only=True)
class StatsGroup(Totals):
    """The events that have the same values in the fields of `by`."""

    key: tuple[str | None, ...]
    """A text for each entry of `by`, or None if the value is missing or null. A period of up to an hour is like
    "2026-11-30T09:00:00+01:00", a day or the Monday of a week like "2026-11-30", and a month like "2026-11"."""
    filter: str | None
    """Narrows the call's events to this group. None if no filter can, as for a very long value."""
    latest: Event | None
    """The newest event, if it was requested and has not expired or been erased out of this group during the call."""


@dataclass(frozen=True, kw_only=True)
class Stats(Totals):
    """The totals of all matching events, and of each group."""

    groups: Sequence[StatsGroup]
    """In the order of `order_by`. By default, in time order if `by` has a period, and otherwise largest first."""
    group_count: int
    """The number of groups, including those that `limit` leaves out."""
    time_zone: str | None
    """The time zone of the periods, if `by` has one."""
    complete: bool
    """False if the result may be incomplete. `missing`, `not_numbers`, `erased` and the following fields say why."""
    percentile_error: float
    """0 if the percentiles are exact, and otherwise the bound of their relative error."""
    possibly_erased: int
    """How many other erased events may have matched before erasure removed the fields that the filter tests."""
    kept_since: datetime | None
    """Set if retention may have removed events before this time, and the filter starts earlier or has no start."""
    storing_behind: bool
    """Whether events that were accepted before the call may not have been stored yet, or an outbox is behind."""
    may_be_lost: bool
    """Whether Weir knows of skipped or lost events that no operator has dealt with. They may be any events."""
    dead_letters: bool
    """Whether an unresolved dead letter or a poisoned outbox entry may belong to the result."""


class StatsCall:
    """One call of `stats`, without its I/O. A client passes it the messages of each attempt, or the attempt's error."""

    def __init__(self, filter: str, options: StatsOptions) -> None:
        self.request = to_request(filter, options)
        self._failures = 0
        self._groups: list[StatsGroup] = []
        self._result: AggregateResult | None = None

    def add(self, response: AggregateEventsResponse) -> None:
        message = None if response.message is None else response.message.value
        if isinstance(message, AggregateChunk | AggregateResult):
            self._groups.extend(map(to_group, message.groups))
        if isinstance(message, AggregateResult):
            self._result = message

    def finish(self) -> Stats:
        """Returns the result of an attempt whose stream has ended. Raises a ConnectError if it has none."""
        if self._result is None:
            raise ConnectError(Code.UNAVAILABLE, "The stream ended unexpectedly.")
        return to_stats(self._result, self._groups)

    def fail(self, cause: ConnectError) -> float:
        """Discards the attempt, and returns the seconds before the next. Raises a WeirError if there is to be none."""
        error = WeirError.of(cause)
        self._failures += 1
        self._groups = []
        self._result = None
        # The key cannot be renewed, so a call that ran out of time would do so again.
        may_help = error.reason != "DEADLINE_EXCEEDED" and is_retryable(error, has_succeeded=False)
        if not may_help or self._failures == MAX_ATTEMPTS:
            raise error from cause.__cause__
        return backoff(self._failures, error.retry_after)


def to_request(filter: str, options: StatsOptions) -> AggregateEventsRequest:
    """Raises a TypeError or ValueError for an option that the server would misread or not get."""
    known = StatsOptions.__annotations__
    if unknown := [name for name in options if name not in known]:
        raise TypeError(f"Got an unexpected keyword argument {unknown[0]!r}. Expected any of: {', '.join(known)}.")
    texts: dict[str, Any] = {name: value for name in TEXT_OPTIONS if (value := options.get(name)) is not None}
    time_zone = options.get("time_zone", "")
    texts |= {"filter": filter, "time_zone": time_zone.key if isinstance(time_zone, ZoneInfo) else time_zone}
    for name, value in texts.items():
        if not isinstance(value, str):
            raise TypeError(f"{name} must be a str, not {type(value).__name__}.")
    by = options.get("by", ())
    if isinstance(by, str) or not isinstance(by, Sequence) or not all(isinstance(field, str) for field in by):
        raise TypeError('by must be a list of fields, such as ["data.currency"].')
    latest = options.get("latest", False)
    if not isinstance(latest, bool):
        raise TypeError("latest must be True or False.")
    return AggregateEventsRequest(
        group_by=list(by),
        percentiles=to_ranks(options.get("percentiles")),
        latest=latest,
        limit=to_limit(options.get("limit")),
        **texts,
    )


def to_ranks(ranks: object) -> list[float]:
    if ranks is None:
        return []
    if not isinstance(ranks, Sequence) or not all(isinstance(rank, int | float | Decimal) for rank in ranks):
        raise TypeError("percentiles must be a list of numbers, such as [50, 95].")
    if not ranks:
        raise ValueError("percentiles must have at least one rank, or be None.")
    return [float(rank) for rank in ranks]


def to_limit(limit: object) -> int:
    if limit is None:
        return 0
    if not isinstance(limit, int) or isinstance(limit, bool):
        raise TypeError(f"limit must be an int, not {type(limit).__name__}.")
    if not 0 < limit <= MAX_INT32:
        raise ValueError("limit must be from 1 to 100,000, or None.")
    return limit


def to_stats(result: AggregateResult, groups: list[StatsGroup]) -> Stats:
    return Stats(
        **totals_of(result),
        groups=groups,
        group_count=result.group_count,
        time_zone=result.time_zone or None,
        complete=result.complete,
        percentile_error=result.percentile_error,
        possibly_erased=result.possibly_erased,
        kept_since=None if result.kept_since is None else to_datetime(result.kept_since),
        storing_behind=result.storing_behind,
        may_be_lost=result.may_be_lost,
        dead_letters=result.dead_letters,
    )


def to_group(group: AggregateGroup) -> StatsGroup:
    kinds = [each.kind for each in group.key]
    return StatsGroup(
        **totals_of(group),
        key=tuple(kind.value if kind is not None and isinstance(kind.value, str) else None for kind in kinds),
        filter=group.filter if group.has_field("filter") else None,
        latest=None if group.latest is None else to_event(group.latest),
    )


def totals_of(totals: AggregateResult | AggregateGroup) -> dict[str, Any]:
    return {
        "count": totals.count,
        "sum": to_decimal(totals.sum),
        "avg": to_decimal(totals.avg),
        "min": to_decimal(totals.min),
        "max": to_decimal(totals.max),
        "percentiles": {name: Decimal(text) for name, text in totals.percentiles.items()},
        "distinct": totals.distinct if totals.has_field("distinct") else None,
        "missing": totals.missing,
        "not_numbers": totals.not_numbers,
        "erased": totals.erased,
    }


def to_decimal(text: str) -> Decimal | None:
    return Decimal(text) if text else None
