"""The client closes, cancels and changes nothing that belongs to the application."""

import asyncio
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx2
import pytest
from conftest import LIMIT, Answer, Forward, Proxy, async_client, respond
from opentelemetry import context
from test_consume import subscribe

import weir
from weir.gen.weir.v1.ingest_pb import BatchCreateEventsRequest

GLOBAL_STATE = """
import asyncio, gc, logging, os, signal, socket, sys, threading, warnings
import httpx2, pyqwest
from opentelemetry import context, propagate, trace

def state():
    loggers = logging.root, logging.getLogger("weir"), logging.getLogger("httpx2"), logging.getLogger("asyncio")
    return [
        [signal.getsignal(each) for each in signal.valid_signals()], signal.set_wakeup_fd(-1),
        [([*each.handlers], [*each.filters], each.level, each.propagate) for each in loggers],
        logging.getLogRecordFactory(), [*warnings.filters], warnings.showwarning, dict(os.environ),
        sys.excepthook, threading.excepthook, sys.get_asyncgen_hooks(), sys.getswitchinterval(), gc.get_threshold(),
        socket.getdefaulttimeout(), asyncio.get_event_loop(), loop.is_closed(),
        trace.get_tracer_provider(), propagate.get_global_textmap(), context.get_current(),
        [each for each in threading.enumerate() if not each.daemon],
    ]

def handle(event, delivery):
    assert delivery.attempt > 1
    stop.set()

asyncio.set_event_loop(loop := asyncio.new_event_loop())
signal.signal(signal.SIGTERM, lambda *_: None)
before, stop, source = state(), threading.Event(), sys.argv[1]
import weir, weir.testing
client = weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"])
client.ensure_subscription(source[1:], filter=f'source = "{source}"', retry={"delays": [0.01]})
client.publish({"source": source, "type": "t"})
client.consume(source[1:], handle, stop=stop)
list(client.search(f'source = "{source}"', with_data=True))
weir.testing.run_handler(lambda *_: None, {"source": source, "type": "t"})
assert (changed := [pair for pair in zip(before, state()) if pair[0] != pair[1]]) == [], changed
"""


def test_the_state_of_the_process_stays_as_it_was(source: str) -> None:
    command = [sys.executable, "-c", GLOBAL_STATE, source]
    process = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT)
    assert process.returncode == 0, process.stderr


def test_a_consumer_that_is_cancelled_twice_leaves_the_event_loop_alone(client: weir.Client, source: str) -> None:
    async def handle(event: weir.Event, delivery: object) -> None:
        others.append(asyncio.create_task(may_end.wait()))
        has_begun.set()
        await asyncio.Event().wait()

    async def main() -> None:
        loop, before = asyncio.get_running_loop(), context.get_current()
        loop.set_default_executor(executor)
        others.append(asyncio.create_task(may_end.wait()))
        consumer = asyncio.create_task(async_client().consume(name, handle))
        await has_begun.wait()
        for _ in range(2):
            consumer.cancel()
            await asyncio.sleep(0)
        await asyncio.wait([consumer])
        may_end.set()
        assert await asyncio.gather(*others) == [True, True]
        assert (await asyncio.to_thread(threading.current_thread)).name.startswith("own")
        assert (loop.get_exception_handler(), loop.get_task_factory(), context.get_current()) == (None, None, before)

    name, others, executor = subscribe(client, source, "a"), list[asyncio.Task[bool]](), ThreadPoolExecutor(1, "own")
    has_begun, may_end = asyncio.Event(), asyncio.Event()
    asyncio.run(main())


def test_a_call_that_times_out_ends_no_other_request_to_the_same_origin(proxy: Proxy, source: str) -> None:
    def hold(body: bytes, forward: Forward) -> Answer:
        waiting.release()
        may_answer.wait(LIMIT)
        return forward(body) if body else Answer(200, b"download")

    waiting, may_answer = threading.Semaphore(0), threading.Event()
    proxy.faults["download"], proxy.faults["BatchCreateEvents"] = [hold], [hold, hold]
    with ThreadPoolExecutor() as threads, httpx2.Client(timeout=LIMIT, trust_env=False) as own:
        download = threads.submit(own.post, f"{proxy.url}/download")
        publish = threads.submit(proxy.client.publish, {"source": source, "type": "t"}, retry_for=0)
        assert all(waiting.acquire(timeout=LIMIT) for _ in range(2))
        with pytest.raises(weir.PublishError):
            weir.Client(proxy.url, os.environ["WEIR_TOKEN"], timeout=0.2).publish(
                {"source": source, "type": "t"}, retry_for=0
            )
        may_answer.set()
        assert download.result().content == b"download"
        assert publish.result().name


def test_clients_that_share_connections_send_each_event_with_their_own_key(proxy: Proxy) -> None:
    def publish(user: str) -> None:
        with pytest.raises(weir.PublishError):
            weir.Client(proxy.url, user).publish({"source": "/a", "type": user})

    async def publish_async() -> None:
        clients = {user: weir.AsyncClient(proxy.url, user) for user in users}
        calls = [clients[user].publish({"source": "/a", "type": user}) for user in users]
        await asyncio.gather(*calls, return_exceptions=True)

    users = ["ann", "bob", "cy"] * 2
    proxy.faults["BatchCreateEvents"] = [respond(403, {"set-cookie": "user=ann"})] * 12
    with ThreadPoolExecutor(3) as threads:
        [*threads.map(publish, users)]
    asyncio.run(publish_async())
    assert len(proxy.headers) == 12
    for body, headers in proxy.headers.items():
        [event] = BatchCreateEventsRequest.from_binary(body).events
        assert (headers.get_all("authorization"), headers["cookie"]) == ([f"Bearer {event.type}"], None)
