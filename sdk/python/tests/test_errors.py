"""What an attempt records of a database error, and the requests that are not sent."""

import asyncio
import os
from typing import Any

import psycopg
import pytest
import sqlalchemy

import weir
from weir._deliveries.results import describe
from weir.gen.weir.v1 import delivery_pb as pb
from weir.gen.weir.v1.delivery_connect import DeliveryServiceClient, DeliveryServiceClientSync
from weir.gen.weir.v1.subscription_pb import DeleteSubscriptionRequest
from weir.testing import create_test_client


@pytest.mark.parametrize(("rule", "cause"), [("unique", "UniqueViolation"), ("check (name = '')", "CheckViolation")])
def test_a_database_error_starts_with_its_cause_and_has_no_parameters(rule: str, cause: str) -> None:
    engine = sqlalchemy.create_engine(
        "postgresql+psycopg://",
        creator=lambda: psycopg.connect(os.environ["DATABASE_URL"]),
        poolclass=sqlalchemy.NullPool,
    )
    with engine.connect() as connection:
        connection.execute(sqlalchemy.text(f"create table people (name text {rule})"))
        with pytest.raises(sqlalchemy.exc.IntegrityError, match="Lovelace") as raised:
            connection.execute(sqlalchemy.text("insert into people values (:name), (:name)"), {"name": "Ada\nLovelace"})
    text = describe(raised.value)
    assert text.startswith(f"psycopg.errors.{cause}: ")
    assert "insert into people" in text
    assert "Lovelace" not in text


def test_the_advice_for_a_handlers_mistake_comes_before_its_cause() -> None:
    error = weir.InboxError("NOT_COMMITTED", "Use a savepoint.")
    error.__cause__ = ValueError("aborted")
    assert describe(error).endswith("InboxError: Use a savepoint. Cause: ValueError: aborted")


def test_decoding_a_publish_error_gives_its_reason() -> None:
    with pytest.raises(weir.PublishError) as raised:
        create_test_client().publish({"source": "/a", "type": ""})
    assert weir.WeirError.of(raised.value).reason == "INVALID_ATTRIBUTES"


def test_a_call_does_not_drop_the_selection_of_another_methods_request(client: weir.Client) -> None:
    request: Any = pb.RetrySelectedDeliveriesRequest(
        subscription="subscriptions/a", selection=pb.DeliverySelection(consumer_version="bad")
    )
    with pytest.raises(TypeError, match="would ignore or misread selection"):
        client.service(DeliveryServiceClientSync).retry_waiting_deliveries(request)
    with pytest.raises(TypeError, match="would ignore or misread selection"):
        asyncio.run(client.service(DeliveryServiceClient).retry_waiting_deliveries(request))
    with pytest.raises(TypeError, match="would ignore or misread"):
        client.service(DeliveryServiceClientSync).get_delivery(request)


def test_a_preview_under_the_wrong_name_is_not_sent(client: weir.Client) -> None:
    wrong: Any = {"dry_run": True}
    request: Any = DeleteSubscriptionRequest(name="subscriptions/a")
    with pytest.raises(TypeError, match="dry_run"):
        DeleteSubscriptionRequest(name="subscriptions/a", **wrong)
    with pytest.raises(AttributeError, match="dry_run"):
        request.dry_run = True
    with pytest.raises(TypeError, match="dry_run"):
        client.service(DeliveryServiceClientSync).retry_waiting_deliveries(pb.RetryWaitingDeliveriesRequest(), **wrong)
    with pytest.raises(TypeError, match="dry_run"):
        client.ensure_subscription("a", **wrong)
    with pytest.raises(TypeError, match="dry_run"):
        client.publish({"source": "/shop", "type": "t"} | wrong)
