"""Uses a client from openapi-python-client. generators.release.test.ts says what it must print."""

import importlib
import json
import os
import pkgutil
import time
from datetime import UTC, datetime
from io import BytesIO

import weir_api
from weir_api import models
from weir_api.api.cloud_events import publish_cloud_event, publish_cloud_event_batch
from weir_api.api.ingest_service import create_event
from weir_api.api.search_service import search_events
from weir_api.api.subscription_service import create_subscription
from weir_api.types import File

modules = [importlib.import_module(each.name) for each in pkgutil.walk_packages(weir_api.__path__, "weir_api.")]

client = weir_api.AuthenticatedClient(base_url=os.environ["WEIR_URL"], token=os.environ["WEIR_TOKEN"])
source = os.environ["SOURCE"]
now = datetime.now(UTC)


def cloud_event(id: str) -> models.CloudEvent:
    return models.CloudEvent(specversion="1.0", id=id, source=source, type_="tried", time=now, data={"by": id})


signature = models.WeirV1ExtraSignature(
    scheme=models.WeirV1SignatureScheme(provider=models.WeirV1Provider.PROVIDER_GITHUB), secret="old secret"
)
webhook = models.WeirV1Webhook(url=os.environ["WEBHOOK_URL"], extra_signature=signature)
created = create_subscription.sync(
    client=client,
    body=models.WeirV1CreateSubscriptionRequest(
        subscription_id=source, subscription=models.WeirV1Subscription(filter_='type = "none"', webhook=webhook)
    ),
)

attributes = models.IoCloudeventsV1CloudEventAttributes()
attributes["time"] = models.IoCloudeventsV1CloudEventCloudEventAttributeValue(ce_timestamp=now)
event = models.IoCloudeventsV1CloudEvent(
    spec_version="1.0", id="rpc", source=source, type_="tried", attributes=attributes, text_data='{"by":"rpc"}'
)
by_rpc = create_event.sync(client=client, body=models.WeirV1CreateEventRequest(event=event))
by_http = publish_cloud_event.sync(client=client, body=cloud_event("http"))
batch = publish_cloud_event_batch.sync(client=client, body=[cloud_event("batch"), cloud_event("")])
error = publish_cloud_event.sync(client=client, body=cloud_event(""))
in_binary_mode = publish_cloud_event.sync(
    client=client,
    body=File(BytesIO(b"bytes")),
    ce_specversion="1.0",
    ce_id="binary",
    ce_source=f"{source}-binary",
    ce_type="tried",
    ce_time=now.isoformat(),
)

search = models.WeirV1SearchEventsRequest(filter_=f'source = "{source}"', with_preview=True)
while len(events := search_events.sync(client=client, body=search).events or []) < 3:
    time.sleep(0.1)

result = {
    "hasSecret": created.subscription.webhook.extra_signature.has_secret,
    "stages": [each.receipt.stage for each in (by_rpc, by_http, batch.results[0])],
    "invalidInBatch": batch.results[1].error.details[1].field_violations[0].field,
    "invalid": error.details[1].debug.field_violations[0].field,
    "found": {each.cloud_event.id: json.loads(each.data_preview) for each in events},
    "binaryStage": in_binary_mode.receipt.stage,
    "operations": sum(hasattr(each, "sync_detailed") for each in modules),
}
print(json.dumps(result))
