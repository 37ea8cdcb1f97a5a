"""The Python client of Weir. Start with `Client` or `AsyncClient`. Every service has a client in `weir.gen`."""

from ._async_client import AsyncClient
from ._causes import cause_extensions
from ._client import Client
from ._errors import Violation, WeirError
from ._event import Event
from ._handler import AsyncDelivery, Delivery, PostponeDelivery, RejectDelivery, RetryDelivery
from ._inbox import mark_all_handled, mark_all_handled_async
from ._new_event import NewEvent
from ._publish import BatchError, PublishError
from .gen.weir.v1.event_pb import Receipt

__all__ = [
    "AsyncClient",
    "AsyncDelivery",
    "BatchError",
    "Client",
    "Delivery",
    "Event",
    "NewEvent",
    "PostponeDelivery",
    "PublishError",
    "Receipt",
    "RejectDelivery",
    "RetryDelivery",
    "Violation",
    "WeirError",
    "cause_extensions",
    "mark_all_handled",
    "mark_all_handled_async",
]
