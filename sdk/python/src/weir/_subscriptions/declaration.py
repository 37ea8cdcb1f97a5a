"""Reads and compares the arguments of `ensure_subscription`. The rules are those of sdk/subscriptions/."""

import math
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import reduce
from typing import Any, Literal, TypedDict

from protobuf import Oneof
from protobuf.wkt import Duration, Timestamp

from ..gen.weir.v1.subscription_pb import CreateSubscriptionRequest, Pull, RetryPolicy, Subscription
from .lists import expand_lists

type Seconds = float | timedelta
DURATIONS = {"delay", "late_after", "expect_every", "max_age", "lease"}


class RetrySettings(TypedDict, total=False):
    """The fields of RetryPolicy that apply to a pull subscription."""

    max_attempts: int
    delays: Sequence[Seconds]
    max_age: Seconds


class PullSettings(TypedDict, total=False):
    """The fields of Pull."""

    lease: Seconds
    coalesce: bool
    max_per_second: int
    max_in_flight: int
    fair_by: str
    max_in_flight_per_group: int


class SubscriptionSettings(TypedDict, total=False):
    """The writable fields of a pull subscription. A field that is left out is neither compared nor updated."""

    description: str
    filter: str
    ordered: bool
    retry: RetrySettings
    pull: PullSettings
    delay: Seconds
    late_after: Seconds
    expect_every: Seconds
    failure_events: bool
    start_time: datetime


class Declaration:
    """A subscription as a program has declared it. Raises a TypeError for an unknown key at any depth."""

    def __init__(self, name: str, settings: SubscriptionSettings) -> None:
        fields = read_fields(settings, SubscriptionSettings)
        retry = read_fields(fields.pop("retry", {}), RetrySettings)
        pull = read_fields(fields.pop("pull", {}), PullSettings)
        start = fields.pop("start_time", None)
        if start is not None and (not isinstance(start, datetime) or start.utcoffset() is None):
            raise TypeError("start_time must be a datetime with a time zone.")
        # An empty list stands for the default schedule, which only the server knows.
        if delays := retry.pop("delays", None):
            retry["delays"] = [to_duration(delay) for delay in delays]
        self.name = name if "/" in name else f"subscriptions/{name}"
        self.paths = [*fields, *(f"retry.{key}" for key in retry), *(f"pull.{key}" for key in pull)]
        # A declaration turns a time limit off with zero, but the API does so by leaving the field unset.
        for given, key in ((fields, "late_after"), (fields, "expect_every"), (retry, "max_age")):
            if given.get(key) == Duration():
                del given[key]
        self.start_time = None if start is None else Timestamp.from_datetime(start)
        destination: Oneof[Literal["pull"], Pull] = Oneof("pull", Pull(**pull))
        self.subscription = Subscription(name=self.name, retry=RetryPolicy(**retry), destination=destination, **fields)
        # Inside a call, a value of the wrong type would look like an outage, and be retried.
        self.subscription.to_binary()

    def create_request(self) -> CreateSubscriptionRequest:
        *parent, _, subscription_id = self.name.split("/")
        return CreateSubscriptionRequest(
            parent="/".join(parent),
            subscription_id=subscription_id,
            subscription=self.subscription,
            start_time=self.start_time,
        )

    def find_differences(self, actual: Subscription) -> list[str]:
        """The given fields that have another value in `actual`, as the paths of an update mask."""
        if actual.destination is None or actual.destination.field != "pull":
            return ["pull"]
        return [path for path in self.paths if value_at(self.subscription, path) != value_at(actual, path)]


def read_fields(given: object, settings: type) -> dict[str, Any]:
    expected = f"Expected a dictionary with any of: {', '.join(settings.__annotations__)}."
    if not isinstance(given, Mapping):
        raise TypeError(expected)
    for key in given:
        if key not in settings.__annotations__:
            raise TypeError(f'Unknown key "{key}". {expected}')
    return {key: to_duration(value) if key in DURATIONS else value for key, value in given.items() if value is not None}


def to_duration(value: Seconds) -> Duration:
    """Rounds up to whole milliseconds, as Weir does."""
    if not isinstance(value, int | float | timedelta):
        raise TypeError(f"A duration must be a number of seconds or a timedelta, not {value!r}.")
    duration = value if isinstance(value, timedelta) else timedelta(seconds=value)
    return Duration.from_nanos(math.ceil(duration / timedelta(milliseconds=1)) * 1_000_000)


def value_at(subscription: Subscription, path: str) -> object:
    value: object = reduce(getattr, path.replace("pull.", "destination.value.").split("."), subscription)
    if path == "filter":
        return expand_lists(subscription.filter)
    # Weir leaves out a delay of zero.
    return Duration() if value is None else value
