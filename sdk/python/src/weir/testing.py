"""For the unit tests of programs that use Weir. Nothing here uses the network or waits."""

import hmac
import json
import re
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple
from uuid import uuid4

from protobuf.wkt import Timestamp

from ._admission import as_received, attributes_of, rejection_of
from ._async_client import AsyncClient
from ._base_client import BaseClient
from ._client import Client
from ._event import Event
from ._inbox.run_handler import HandlerRun, run_batch_handler, run_batch_handler_async, run_handler, run_handler_async
from ._new_event import NewEvent, is_json, to_message, with_id_and_time
from ._publish import Publication
from .gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .gen.weir.v1 import event_pb as pb

__all__ = [
    "AsyncTestClient",
    "HandlerRun",
    "SignedWebhook",
    "TestClient",
    "create_async_test_client",
    "create_test_client",
    "run_batch_handler",
    "run_batch_handler_async",
    "run_handler",
    "run_handler_async",
    "sign_webhook",
]


class _Recorder(BaseClient):
    # pytest would take TestClient for a class of tests.
    __test__ = False

    def __init__(self) -> None:
        super().__init__("http://weir.invalid", "unused")
        self.published: list[Event] = []
        """The accepted events in order, as a handler would get them. An event that is published twice appears twice."""

    def service[Service](self, client_class: type[Service], *, timeout: float | None = None) -> Service:
        raise NotImplementedError("A test client can only publish. Test other calls against a real Weir.")

    def _record(self, publication: Publication) -> Publication:
        for entry in publication.entries:
            entry.last = rejection_of(entry.message) or self._accept(as_received(entry.message))
        return publication

    def _accept(self, event: Event) -> pb.Receipt:
        self.published.append(event)
        key = event.extensions.get("partitionkey") or "#".join(filter(None, [event.source, event.subject]))
        return pb.Receipt(name=event.name, partition_key=key, stage=pb.Stage.ACCEPTED, accept_time=Timestamp.now())


class TestClient(_Recorder, Client):
    """A `Client` that adds events to `published` instead of sending them."""

    def _send(self, publication: Publication) -> Publication:
        return self._record(publication)


class AsyncTestClient(_Recorder, AsyncClient):
    """An `AsyncClient` that adds events to `published` instead of sending them."""

    async def _send(self, publication: Publication) -> Publication:
        return self._record(publication)


def create_test_client() -> TestClient:
    """Returns a client that records what is published, and raises NotImplementedError for every other call.

    It rejects invalid attributes and events that exceed Weir's default limits. It does not check the schemas of event
    types.
    """
    return TestClient()


def create_async_test_client() -> AsyncTestClient:
    """Like `create_test_client`, for asyncio."""
    return AsyncTestClient()


class SignedWebhook(NamedTuple):
    """The request to POST to a webhook handler."""

    body: bytes
    headers: dict[str, str]


def sign_webhook(
    event: NewEvent | Event, secret: str, *, id: str | None = None, timestamp: datetime | None = None
) -> SignedWebhook:
    """Returns a request in the format `json`, signed with a secret that starts with "whsec_".

    `id` is the webhook-id header, which is random by default. `timestamp` is the time of signing, by default now.
    """
    if not re.fullmatch(r"whsec_[A-Za-z0-9+/]{2,}={0,2}", secret):
        raise ValueError('secret must be "whsec_" followed by base64, like the secret of a subscription.')
    body = _to_json(event if isinstance(event, Event) else as_received(to_message(with_id_and_time(event)))).encode()
    id, seconds = id or f"msg_{uuid4().hex}", int(timestamp.timestamp() if timestamp else time.time())
    signature = hmac.digest(
        b64decode(secret.removeprefix("whsec_") + "=="), f"{id}.{seconds}.".encode() + body, "sha256"
    )
    headers = {
        "content-type": "application/json",
        "webhook-id": id,
        "webhook-timestamp": str(seconds),
        "webhook-signature": f"v1,{b64encode(signature).decode()}",
    }
    return SignedWebhook(body, headers)


def _to_json(event: Event) -> str:
    """Like Weir, it uses `data` only if that keeps the payload's bytes."""
    members, media_type = attributes_of(event.message.cloud_event or CloudEvent()), event.datacontenttype or ""
    if (payload := event.data_bytes) is None:
        return json.dumps(members)
    with suppress(ValueError):
        text = payload.decode()
        if is_json(media_type):
            if json.JSONDecoder().raw_decode(text)[1] == len(text):
                return f'{json.dumps(members)[:-1]}, "data": {text}}}'
        elif media_type and len(json.dumps(text, ensure_ascii=False)) - 2 - len(text) <= len(payload) / 3:
            return json.dumps({**members, "data": text})
    return json.dumps({**members, "data_base64": b64encode(payload).decode()})
