"""A stored event, in Python's own types."""

import json
import math
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Any

from protobuf.wkt import Timestamp

from ._new_event import is_json
from .gen.weir.v1 import event_pb


@dataclass(frozen=True)
class Event:
    """A stored event."""

    name: str
    """The resource name, "events/{source}:{id}"."""
    id: str
    source: str
    type: str
    time: datetime | None
    """The event time in UTC, truncated to microseconds. It is None only if the server accepts events without a time."""
    subject: str | None
    datacontenttype: str | None
    dataschema: str | None
    extensions: dict[str, str]
    """The extension attributes by name. Weir returns every value as text."""
    message: event_pb.Event = field(repr=False)
    """Weir's full message, including the principal, the receive time and the time as the producer wrote it."""

    @property
    def data_bytes(self) -> bytes | None:
        """The exact payload, or None if the event has none. Raises a ValueError if a search left it out."""
        if (event := self.message.cloud_event) is not None and event.data is not None:
            payload = event.data.value
            if isinstance(payload, str):
                return payload.encode()
            return payload if isinstance(payload, bytes) else payload.value
        if self.message.data_size > 0:
            raise ValueError(f"The data of {self.name} was not fetched. Search with with_data=True.")
        return None

    @cached_property
    def data(self) -> Any:  # noqa: ANN401
        """The parsed JSON payload, or None if the event has none. Raises a ValueError if it is not JSON.

        Integers are exact. Other numbers are floats: for long decimals, parse `data_bytes` yourself.
        """
        if (payload := self.data_bytes) is None:
            return None
        if not is_json(self.datacontenttype or "application/json"):
            raise ValueError(f"The data of {self.name} is {self.datacontenttype}, not JSON. Read data_bytes.")
        try:
            return json.loads(payload.decode(), parse_float=finite, parse_constant=finite)
        except (ValueError, RecursionError) as error:
            raise ValueError(f"The data of {self.name} cannot be read as JSON: {error}. Read data_bytes.") from None


def finite(number: str) -> float:
    if not math.isfinite(value := float(number)):
        raise ValueError("a number is NaN, or too large for a float")
    return value


def to_event(message: event_pb.Event | None) -> Event:
    if message is None or (event := message.cloud_event) is None:
        raise ValueError("The response has no event.")
    values = {name: each.attr.value for name, each in event.attributes.items() if each.attr is not None}
    time = values.pop("time", None)
    texts = {name: str(value) for name, value in values.items()}
    return Event(
        name=message.name,
        id=event.id,
        source=event.source,
        type=event.type,
        time=to_datetime(time) if isinstance(time, Timestamp) else None,
        subject=texts.pop("subject", None),
        datacontenttype=texts.pop("datacontenttype", None),
        dataschema=texts.pop("dataschema", None),
        extensions=texts,
        message=message,
    )


def to_datetime(time: Timestamp) -> datetime:
    """Timestamp.to_datetime rounds, and a time that was rounded up belongs to another event."""
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=time.seconds, microseconds=time.nanos // 1000)
