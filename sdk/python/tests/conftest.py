"""Fixtures for a real Weir, named by WEIR_URL and WEIR_TOKEN. test/sdk/python.slow.test.ts starts one.

The tests of the inbox also need DATABASE_URL, with an outbox that this Weir relays.
"""

import asyncio
import json
import os
import threading
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from email.message import Message
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import pytest

import weir
from weir.gen.google.rpc.error_details_pb import ErrorInfo
from weir.gen.weir.v1.delivery_pb import AckDeliveriesRequest, PullDeliveriesRequest

# In seconds. It only ends a test that hangs.
LIMIT = 60


@dataclass
class Answer:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


type Forward = Callable[[bytes], Answer]
# Gets a request's body and a way to send one to Weir. Returning None closes the connection without a response.
type Fault = Callable[[bytes, Forward], Answer | None]


class Proxy(ThreadingHTTPServer):
    """Forwards calls to Weir. Each fault of a method replaces one call, in order."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.faults: defaultdict[str, list[Fault]] = defaultdict(list)
        self.requests: defaultdict[str, list[bytes]] = defaultdict(list)
        self.headers: dict[bytes, Message] = {}
        self.last_headers = Message()
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.client = weir.Client(self.url, os.environ["WEIR_TOKEN"], timeout=LIMIT)

    def pulls(self) -> list[PullDeliveriesRequest]:
        return [PullDeliveriesRequest.from_binary(body) for body in self.requests["PullDeliveries"]]

    def acks(self) -> list[list[str]]:
        """The ack ids of each pull that carried some, and then those of each call of AckDeliveries."""
        alone = [AckDeliveriesRequest.from_binary(body).ack_ids for body in self.requests["AckDeliveries"]]
        return [each.ack_ids for each in self.pulls() if each.ack_ids] + alone


class ProxyHandler(BaseHTTPRequestHandler):
    server: Proxy

    def handle(self) -> None:
        # A consumer that stops does not wait for the response.
        with suppress(ConnectionError):
            super().handle()

    def do_POST(self) -> None:
        method = self.path.rpartition("/")[2]
        length = int(self.headers["content-length"])
        body = self.rfile.read(length)
        # A consumer that stops can cancel a request between its headers and its body.
        if len(body) < length:
            return
        self.server.requests[method].append(body)
        self.server.last_headers = self.server.headers[body] = self.headers
        faults = self.server.faults[method]
        answer = faults.pop(0)(body, self.forward) if faults else self.forward(body)
        if answer is not None:
            self.send_response(answer.status)
            for name, value in {**answer.headers, "content-length": str(len(answer.body))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.body)

    def forward(self, body: bytes) -> Answer:
        connection = HTTPConnection(urlsplit(os.environ["WEIR_URL"]).netloc, timeout=LIMIT)
        headers = {name: self.headers[name] for name in ("authorization", "content-type")}
        connection.request("POST", urlsplit(self.path).path, body, headers)
        response = connection.getresponse()
        answer = Answer(response.status, response.read(), {"content-type": response.headers["content-type"]})
        connection.close()
        return answer


def async_client(url: str | None = None) -> weir.AsyncClient:
    return weir.AsyncClient(url or os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"], timeout=LIMIT)


def lose_response(body: bytes, forward: Forward) -> None:
    assert forward(body).status == 200


def respond(status: int, headers: dict[str, str] | None = None) -> Fault:
    return lambda _body, _forward: Answer(status, headers=headers or {})


def weir_error(status: int, code: str, reason: str) -> Fault:
    """Responds with an error of Weir's own, which has a reason."""
    info = b64encode(ErrorInfo(domain="weir", reason=reason).to_binary()).decode()
    body = json.dumps({"code": code, "details": [{"type": "google.rpc.ErrorInfo", "value": info}]})
    return lambda _body, _forward: Answer(status, body.encode(), {"content-type": "application/json"})


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + LIMIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def until_stored(client: weir.Client, source: str, count: int) -> None:
    until(lambda: len(list(client.search(f'source = "{source}"'))) >= count)


def stored(client: weir.Client, source: str, count: int) -> list[weir.Event]:
    """Waits for the events of a source, and returns them with their data, oldest first."""
    until_stored(client, source, count)
    return list(client.search(f'source = "{source}"', order_by="time", with_data=True))


@pytest.fixture
def client() -> weir.Client:
    return weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"], timeout=LIMIT)


@pytest.fixture
def source() -> str:
    return f"/test-{uuid4().hex[:12]}"


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    with Proxy() as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server
        server.shutdown()


type Consuming = Callable[..., AbstractContextManager[None]]


@pytest.fixture(params=["blocking", pytest.param("async", marks=pytest.mark.release)])
def consuming(request: pytest.FixtureRequest, proxy: Proxy) -> Consuming:
    """Runs a consumer through the proxy, and stops it at the end of the block."""

    @contextmanager
    def consuming(name: str, handler: Callable[..., object], **options: Any) -> Iterator[None]:  # noqa: ANN401
        options["stop"], has_returned = threading.Event(), threading.Event()

        def consume() -> None:
            if request.param == "blocking":
                proxy.client.consume(name, handler, **options)
            else:
                asyncio.run(async_client(proxy.url).consume(name, handler, **options))
            has_returned.set()

        threading.Thread(target=consume, daemon=True).start()
        try:
            yield
        finally:
            options["stop"].set()
        assert has_returned.wait(LIMIT)

    return consuming
