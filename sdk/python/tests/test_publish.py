import os
import pickle
import socket
import time
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest
from conftest import LIMIT, Answer, Forward, Proxy, lose_response, respond, stored, until
from connectrpc.code import Code
from protobuf.wkt import Any, Duration

import weir
from weir._new_event import oneof
from weir.gen.google.rpc.error_details_pb import ErrorInfo, RetryInfo
from weir.gen.google.rpc.status_pb import Status
from weir.gen.weir.v1.ingest_pb import BatchCreateEventsRequest, BatchCreateEventsResponse, EventResult

BATCH = "BatchCreateEvents"


def sent_ids(proxy: Proxy) -> list[list[str]]:
    return [[event.id for event in BatchCreateEventsRequest.from_binary(body).events] for body in proxy.requests[BATCH]]


def test_a_lost_response_gives_one_stored_event(client: weir.Client, proxy: Proxy, source: str) -> None:
    proxy.faults[BATCH] = [lose_response, respond(502), lose_response]
    event: weir.NewEvent = {"specversion": "1.0", "source": source, "type": "t"}
    receipt = proxy.client.publish(event)
    assert len(proxy.requests[BATCH]) == 4
    assert event == {"specversion": "1.0", "source": source, "type": "t"}
    # It has the same partition, so it is stored after every copy.
    last = client.publish({**event, "id": "last"})
    until(lambda: list(client.search(f'source = "{source}" id = "last"')))
    assert sorted(each.name for each in stored(client, source, 2)) == sorted([receipt.name, last.name])


def test_the_idempotency_key_becomes_an_extension(client: weir.Client, source: str) -> None:
    client.publish({"source": source, "type": "t", "idempotency_key": "order-1-paid"})
    assert [each.extensions for each in stored(client, source, 1)] == [{"weiridempotencykey": "order-1-paid"}]


def test_a_cause_becomes_the_same_extensions_as_in_typescript(client: weir.Client, source: str) -> None:
    webhook_body = {"specversion": "1.0", "source": "/shop", "id": "grün"}
    client.publish({"source": source, "type": "t", "id": "1", "caused_by": webhook_body})
    [first] = stored(client, source, 1)
    hashed = "ee6a4a3103127d0127546ed319d92031"
    client.publish({"source": source, "type": "t", "id": "2", "caused_by": first})
    own = {**first.extensions, "correlationid": "own"}
    client.publish({"source": source, "type": "t", "id": "3", "caused_by": first, "extensions": own})
    found = {each.id: dict(each.extensions) for each in stored(client, source, 3)}
    assert len({extensions.pop("weiridempotencykey") for extensions in found.values()}) == 3
    assert found == {
        "1": {"causationid": "grün", "weircausationsource": "/shop", "correlationid": hashed},
        "2": {"causationid": "1", "weircausationsource": source, "correlationid": hashed},
        "3": {"causationid": "1", "weircausationsource": source, "correlationid": "own"},
    }


def test_an_unknown_outcome_stays_unknown_and_can_be_published_again(proxy: Proxy, source: str) -> None:
    proxy.faults[BATCH] = [lose_response, respond(403)]
    with pytest.raises(weir.PublishError, match=r"may have been published.*HTTP 403") as raised:
        proxy.client.publish({"source": source, "type": "t"})
    # Task queues and process pools pickle errors.
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.outcome, error.code, error.reason) == ("unknown", Code.PERMISSION_DENIED, None)
    proxy.client.publish(error.event)
    assert len(set(proxy.requests[BATCH])) == 1


def test_a_rejected_event_is_not_retried(proxy: Proxy, source: str) -> None:
    with pytest.raises(weir.PublishError, match="was not published") as raised:
        proxy.client.publish({"source": source, "type": "t", "time": "2001-01-01T00:00:00Z"})
    error = raised.value
    assert (error.outcome, error.code, error.reason) == ("refused", Code.OUT_OF_RANGE, "TIME_OUT_OF_WINDOW")
    assert [violation.field for violation in error.violations] == ["event.attributes.time"]
    assert len(proxy.requests[BATCH]) == 1


def test_a_url_with_a_wrong_path_publishes_nothing() -> None:
    client = weir.Client(f"{os.environ['WEIR_URL']}/v1/events", os.environ["WEIR_TOKEN"], timeout=LIMIT)
    with pytest.raises(weir.PublishError, match="was not published: No route") as raised:
        client.publish({"source": "/a", "type": "t"})
    assert raised.value.outcome == "refused"


def test_it_gives_up_on_a_server_that_it_never_reached() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        client = weir.Client(f"http://127.0.0.1:{closed.getsockname()[1]}", os.environ["WEIR_TOKEN"], timeout=LIMIT)
        with pytest.raises(weir.BatchError, match="300 of 300") as raised:
            client.publish_all([{"source": "/a", "type": "t"}] * 300, retry_for=0.2)
    assert {each.outcome for each in raised.value.results if isinstance(each, weir.PublishError)} == {"refused"}


def test_it_waits_as_long_as_a_proxy_asks_up_to_30_seconds(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    sleeps: list[float] = []
    monkeypatch.setattr(time, "sleep", sleeps.append)
    tomorrow = format_datetime(datetime.now(UTC) + timedelta(days=1), usegmt=True)
    proxy.faults[BATCH] = [respond(429, {"retry-after": value}) for value in ("7", tomorrow, "soon")]
    proxy.client.publish({"source": "/a", "type": "t"}, retry_for=600)
    assert [int(seconds) for seconds in sleeps] == [7, 30, 0]


def test_only_retryable_results_are_sent_again_and_before_later_events(proxy: Proxy, source: str) -> None:
    def accept_the_first_two(body: bytes, forward: Forward) -> Answer:
        events = BatchCreateEventsRequest.from_binary(body).events
        answer = forward(BatchCreateEventsRequest(events=events[:2]).to_binary())
        info, retry = ErrorInfo(domain="weir", reason="PRODUCER_UNAVAILABLE"), RetryInfo(retry_delay=Duration(nanos=1))
        refused = EventResult(outcome=oneof("error", Status(code=14, details=[Any.pack(info), Any.pack(retry)])))
        results = BatchCreateEventsResponse.from_binary(answer.body).results + [refused] * (len(events) - 2)
        return Answer(200, BatchCreateEventsResponse(results=results).to_binary(), answer.headers)

    proxy.faults[BATCH] = [accept_the_first_two]
    ids = [str(n) for n in range(300)]
    with pytest.raises(weir.BatchError, match="1 of 300") as raised:
        proxy.client.publish_all({"source": source, "type": "" if n == "1" else "t", "id": n} for n in ids)
    assert sent_ids(proxy) == [ids[:256], ids[2:258], ids[258:]]
    results = raised.value.results
    assert isinstance(results[1], weir.PublishError)
    assert (results[1].reason, results[1].event["id"]) == ("INVALID_ATTRIBUTES", "1")
    offsets = [each.position.offset for each in results if isinstance(each, weir.Receipt) and each.position]
    assert len(offsets) == 299
    assert offsets == sorted(offsets)


def test_batches_shrink_to_what_a_proxy_takes(proxy: Proxy, source: str) -> None:
    proxy.faults[BATCH] = [respond(413)]
    assert len(proxy.client.publish_all({"source": source, "type": "t", "id": n} for n in "abcd")) == 4
    assert sent_ids(proxy) == [["a", "b", "c", "d"], ["a", "b"], ["c", "d"]]
    proxy.faults[BATCH] = [respond(413)]
    with pytest.raises(weir.PublishError) as raised:
        proxy.client.publish({"source": source, "type": "t"})
    assert (raised.value.outcome, raised.value.reason) == ("refused", "MESSAGE_TOO_LARGE")
