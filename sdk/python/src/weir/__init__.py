"""The Python client of Weir. Start with `Client` or `AsyncClient`. Every service has a client in `weir.gen`."""

from ._admission import Limits
from ._async_client import AsyncClient
from ._causes import cause_extensions
from ._client import Client
from ._deliveries.handler import (
    AsyncDelivery,
    AsyncInboxDelivery,
    Delivery,
    InboxDelivery,
    PostponeDelivery,
    RejectDelivery,
    RetryDelivery,
)
from ._errors import Violation, WeirError
from ._event import Event
from ._inbox.errors import InboxError
from ._inbox.inbox import AsyncInbox, Inbox, create_inbox
from ._inbox.mark import mark_all_handled, mark_all_handled_async
from ._new_event import NewEvent
from ._outbox import record, record_async
from ._publish import BatchError, PublishError
from ._stats import Stats, StatsGroup
from .gen.weir.v1.event_pb import Receipt

__all__ = [
    "AsyncClient",
    "AsyncDelivery",
    "AsyncInbox",
    "AsyncInboxDelivery",
    "BatchError",
    "Client",
    "Delivery",
    "Event",
    "Inbox",
    "InboxDelivery",
    "InboxError",
    "Limits",
    "NewEvent",
    "PostponeDelivery",
    "PublishError",
    "Receipt",
    "RejectDelivery",
    "RetryDelivery",
    "Stats",
    "StatsGroup",
    "Violation",
    "WeirError",
    "cause_extensions",
    "create_inbox",
    "mark_all_handled",
    "mark_all_handled_async",
    "record",
    "record_async",
]
