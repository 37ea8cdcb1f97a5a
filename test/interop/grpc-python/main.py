"""Publishes an event, finds it, and sees it arrive in a tail, with the stubs of `npm run client -- python`."""

import os
import uuid
from datetime import UTC, datetime
from urllib.parse import urlsplit

import grpc

from weir.cloudevents.v1.cloudevents_pb2 import CloudEvent
from weir.v1.event_pb2 import STAGE_STORED
from weir.v1.ingest_pb2 import CreateEventRequest
from weir.v1.ingest_pb2_grpc import IngestServiceStub
from weir.v1.search_pb2 import SearchEventsRequest
from weir.v1.search_pb2_grpc import SearchServiceStub
from weir.v1.tail_pb2 import TailEventsRequest
from weir.v1.tail_pb2_grpc import TailServiceStub

url = urlsplit(os.environ.get("WEIR_URL", "http://127.0.0.1:8080"))
if url.scheme == "https":
    channel = grpc.secure_channel(url.netloc, grpc.ssl_channel_credentials())
else:
    channel = grpc.insecure_channel(url.netloc)
call = {"metadata": [("authorization", f"Bearer {os.environ['WEIR_TOKEN']}")], "timeout": 20}

event = CloudEvent(
    id=str(uuid.uuid4()),
    source="/examples/python",
    spec_version="1.0",
    type="com.example.order.placed",
    text_data='{"amount":120}',
)
event.attributes["time"].ce_timestamp.FromDatetime(datetime.now(UTC))
event.attributes["datacontenttype"].ce_string = "application/json"
only_this = f'id = "{event.id}" data.amount > 100'

tail = TailServiceStub(channel).TailEvents(TailEventsRequest(filter=only_this, with_data=True), **call)
next(tail)  # The first message says that the tail is open.

created = IngestServiceStub(channel).CreateEvent(CreateEventRequest(event=event, wait_for=STAGE_STORED), **call)
print("published", created.receipt.name)

for found in SearchServiceStub(channel).SearchEvents(SearchEventsRequest(filter=only_this), **call).events:
    print("found", found.name)

batch = next(message.batch for message in tail if message.HasField("batch"))
print("tailed", batch.events[0].name, batch.events[0].cloud_event.text_data)
tail.cancel()
