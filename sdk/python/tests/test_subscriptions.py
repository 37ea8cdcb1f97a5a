import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from conftest import Proxy, async_client, lose_response, respond

import weir


def test_ten_replicas_create_one_subscription(source: str, caplog: pytest.LogCaptureFixture) -> None:
    async def start() -> str:
        subscription = await async_client().ensure_subscription(
            source[1:], filter=f'source="{source}"', delay=0, retry={"delays": [0.0015, timedelta(minutes=1)]}
        )
        return subscription.etag

    async def start_all() -> list[str]:
        return await asyncio.gather(*(start() for _ in range(10)))

    assert len(set(asyncio.run(start_all()))) == 1
    assert "differ" not in caplog.text


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"filter": "id = other"}, "another filter than the declaration. Pass update=True"),
        ({"ordered": True}, "in ordered, which cannot be changed"),
        ({"pull": {"coalesce": True}}, "in pull.coalesce, which cannot be changed"),
    ],
)
def test_another_filter_or_a_field_that_cannot_change_is_an_error(
    client: weir.Client, source: str, settings: dict[str, Any], message: str
) -> None:
    created = client.ensure_subscription(source[1:], filter="id = none")
    with pytest.raises(weir.WeirError, match=message):
        client.ensure_subscription(source[1:], **settings)
    assert client.ensure_subscription(source[1:], update=False, **settings).etag == created.etag


@pytest.mark.parametrize(
    "declared",
    [
        r"""type  IN("a, \"b",'c)' , d.*) "id IN (1)" """,
        'id = 1 OR -data."a IN (b)"[*].é NOT IN (true,null)',
        "tags IN (eu, us) number( data.n ) IN (1, 2.50)",
    ],
)
def test_a_list_is_no_difference_from_its_saved_form(client: weir.Client, source: str, declared: str) -> None:
    created = client.ensure_subscription(source[1:], filter=declared)
    assert created.filter != declared
    assert client.ensure_subscription(source[1:], filter=declared).etag == created.etag


def test_only_an_update_changes_the_given_fields(
    client: weir.Client, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    name = source[1:]
    created = client.ensure_subscription(name, filter="id = none", pull={"lease": 60, "max_in_flight": 5})
    assert (
        client.ensure_subscription(name, pull={"max_in_flight": 0}, start_time=datetime.now(UTC)).etag == created.etag
    )
    assert "were not changed: pull.max_in_flight. " in caplog.text
    updated: Any = client.ensure_subscription(name, pull={"max_in_flight": 0}, update=True)
    pull = updated.destination.value
    assert (updated.filter, pull.lease.seconds, pull.max_in_flight) == ("id = none", 60, 0)


def test_a_filter_that_mixes_and_with_or_is_rejected(client: weir.Client, source: str) -> None:
    with pytest.raises(weir.WeirError, match="mixes AND and OR"):
        client.ensure_subscription(source[1:], filter="id = a id = b OR id = c")


def test_zero_turns_a_time_limit_off(client: weir.Client, source: str) -> None:
    client.ensure_subscription(source[1:], filter="id = none", late_after=3600, retry={"max_age": 3600})
    updated: Any = client.ensure_subscription(source[1:], late_after=0, retry={"max_age": 0}, update=True)
    assert (updated.late_after, updated.retry.max_age) == (None, None)


def test_it_retries_an_outage_and_a_lost_response(proxy: Proxy, source: str) -> None:
    proxy.faults["GetSubscription"] += [respond(503), respond(503)]
    with pytest.raises(weir.WeirError, match="503"):
        proxy.client.ensure_subscription(source[1:], filter="id = none", retry_for=0)
    proxy.faults["CreateSubscription"] += [lose_response]
    assert proxy.client.ensure_subscription(source[1:], filter="id = none").filter == "id = none"
    assert len(proxy.requests["CreateSubscription"]) == 1


@pytest.mark.parametrize(
    "settings", [{"filtr": ""}, {"retry": {"maxAttempts": 1}}, {"filter": 1}, {"delay": "5s"}, {"update": "false"}]
)
def test_a_mistake_sends_nothing(proxy: Proxy, settings: dict[str, Any]) -> None:
    with pytest.raises(TypeError):
        proxy.client.ensure_subscription("mistake", **settings)
    assert not proxy.requests
