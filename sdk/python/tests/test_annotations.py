"""Python evaluates an annotation only when something reads it, so it may name what only a type checker knows."""

import asyncio
import functools
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pytest
from test_consume import subscribe

import weir
from weir.testing import run_batch_handler, run_handler, run_handler_async

if TYPE_CHECKING:
    from weir import Delivery, Event

    class Rows[Row]: ...

else:

    class Rows:
        """Like Django's classes, it is generic only in its stubs."""


EVENT: weir.NewEvent = {"source": "/shop", "type": "t"}


def handle(event: Event, delivery: Delivery, rows: Rows[int] | None = None) -> None:
    raise weir.RejectDelivery("It ran.")


@functools.wraps(handle)
def decorated(*arguments: Any) -> None:  # noqa: ANN401
    handle(*arguments)


class Service:
    def __call__(self, event: Event, delivery: Delivery) -> None:
        handle(event, delivery)


class Job:
    def __init__(self, event: Event, delivery: Delivery) -> None:
        handle(event, delivery)


@pytest.mark.parametrize("handler", [handle, decorated, functools.partial(handle), Service(), Service().__call__, Job])
def test_each_kind_of_handler_runs(handler: Callable[..., object]) -> None:
    with pytest.raises(weir.RejectDelivery, match="It ran"):
        run_handler(handler, EVENT)
    with pytest.raises(weir.RejectDelivery, match="It ran"):
        asyncio.run(run_handler_async({"t": handler}, EVENT))


def test_a_batch_handler_runs() -> None:
    def load(events: list[Event], deliveries: object, tx: Rows[int]) -> None:
        loaded.extend(event.type for event in events)

    loaded: list[str] = []
    run_batch_handler(load, [EVENT])
    assert loaded == ["t"]


def test_the_number_of_arguments_is_still_checked() -> None:
    def too_few(event: Event) -> None: ...

    with pytest.raises(TypeError, match="two arguments"):
        run_handler(too_few, EVENT)  # type: ignore[arg-type]


def test_a_consumer_calls_its_handler_and_on_error(client: weir.Client, source: str) -> None:
    def on_error(error: BaseException, delivery: Delivery) -> None:
        errors.append(str(error))
        stop.set()

    errors: list[str] = []
    stop = threading.Event()
    client.consume(subscribe(client, source, "a"), handle, on_error=on_error, stop=stop)
    assert errors == ["It ran."]
