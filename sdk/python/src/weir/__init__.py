"""The Python client of Weir. Start with `Client`. The messages and clients of every service are in `weir.gen`."""

from ._client import Client
from ._consume import Delivery
from ._errors import Violation, WeirError
from ._event import Event
from ._new_event import NewEvent
from ._publish import BatchError, PublishError
from .gen.weir.v1.event_pb import Receipt

__all__ = [
    "BatchError",
    "Client",
    "Delivery",
    "Event",
    "NewEvent",
    "PublishError",
    "Receipt",
    "Violation",
    "WeirError",
]
