"""The exception of a signal handler, such as that of Celery's soft time limit, is no failure of the network."""

import signal
import threading
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from conftest import LIMIT, Fault, Forward, Proxy, lose_response

import weir
from weir.gen.weir.v1.search_connect import SearchServiceClientSync
from weir.gen.weir.v1.search_pb import GetEventRequest

EVENT: weir.NewEvent = {"source": "/signals", "type": "t"}
type Interrupt = Callable[[Callable[..., None]], Fault]


class TimeLimitError(Exception):
    pass


def raise_error(error: Exception, *_: object) -> None:
    raise error


def raise_without_arguments(number: int, frame: object) -> None:
    del number, frame
    raise TimeoutError("time limit")


@pytest.fixture
def interrupt() -> Iterator[Interrupt]:
    """Installs a handler, and returns a fault that sends its signal instead of a response."""

    def send_signal(_body: bytes, _forward: Forward) -> None:
        signal.pthread_kill(main, signal.SIGALRM)
        has_ended.wait(LIMIT)

    def install(handler: Callable[..., None]) -> Fault:
        signal.signal(signal.SIGALRM, handler)
        return send_signal

    main, has_ended, own = threading.get_ident(), threading.Event(), signal.getsignal(signal.SIGALRM)
    yield install
    has_ended.set()
    signal.signal(signal.SIGALRM, own)


CALLS: list[tuple[str, Callable[[weir.Client], object]]] = [
    ("BatchCreateEvents", lambda client: client.publish(EVENT)),
    ("BatchCreateEvents", lambda client: client.publish_all([EVENT])),
    ("GetEvent", lambda client: client.get("events/a:b")),
    ("SearchEvents", lambda client: next(client.search())),
    ("ExportEvents", lambda client: next(client.search(with_data=True))),
    ("GetEvent", lambda client: client.service(SearchServiceClientSync).get_event(GetEventRequest(name="events/a:b"))),
]


@pytest.mark.parametrize("kind", [TimeLimitError, TimeoutError])
@pytest.mark.parametrize(("method", "call"), CALLS)
def test_it_reaches_the_caller(
    proxy: Proxy, interrupt: Interrupt, method: str, call: Callable[[weir.Client], object], kind: type[Exception]
) -> None:
    proxy.faults[method] = [interrupt(partial(raise_error, error := kind()))]
    with pytest.raises(kind) as raised:
        call(proxy.client)
    assert (raised.value, len(proxy.requests[method])) == (error, 1)


def test_a_call_that_reports_it_still_retries_a_network_error(proxy: Proxy, interrupt: Interrupt) -> None:
    proxy.faults["BatchCreateEvents"] = [interrupt(raise_without_arguments), lose_response]
    try:
        proxy.client.publish(EVENT)
    except TimeoutError:
        proxy.client.publish(EVENT)
    first, second, third = proxy.requests["BatchCreateEvents"]
    assert first != second == third
