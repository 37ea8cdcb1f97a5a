import asyncio
import os
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest
from conftest import LIMIT, Answer, Proxy, respond, stored
from connectrpc.code import Code
from opentelemetry import trace
from test_publish import BATCH

import weir
from weir._pools import proxy_of
from weir.gen.weir.v1.search_connect import SearchServiceClientSync
from weir.gen.weir.v1.search_pb import SearchEventsRequest, SearchEventsResponse

EVENT: weir.NewEvent = {"source": "/a", "type": "t"}
type Publish = Callable[[str, float], weir.Receipt]

PRELUDE = """
import asyncio, math, os, signal, sys, pyqwest, weir
from weir.gen.weir.v1.tail_connect import TailServiceClient, TailServiceClientSync
from weir.gen.weir.v1.tail_pb import TailEventsRequest

arguments = os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"]
client, async_client = weir.Client(*arguments), weir.AsyncClient(*arguments)
event = {"source": sys.argv[1], "type": "t"}
"""


def run(program: str, argument: str = "/a", **variables: str) -> str:
    """Runs a program with every warning turned on, and returns its standard error."""
    command = [sys.executable, "-W", "default", "-W", "ignore:This process", "-c", PRELUDE + program, argument]
    result = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=LIMIT)
    assert result.returncode == 0, result.stderr
    return result.stderr


@pytest.fixture(params=["blocking", "async"])
def publish(request: pytest.FixtureRequest) -> Publish:
    def publish(url: str, timeout: float) -> weir.Receipt:
        key = os.environ["WEIR_TOKEN"]
        if request.param == "blocking":
            return weir.Client(url, key, timeout=timeout).publish(EVENT, retry_for=0)
        return asyncio.run(weir.AsyncClient(url, key, timeout=timeout).publish(EVENT, retry_for=0))

    return publish


def test_follows_a_redirect_only_within_the_origin(publish: Publish, proxy: Proxy) -> None:
    proxy.faults[BATCH] = [respond(308, {"location": f"/weir.v1.IngestService/{BATCH}"})]
    assert publish(proxy.url, LIMIT).name
    proxy.faults[BATCH] = [respond(307, {"location": f"{os.environ['WEIR_URL']}/weir.v1.IngestService/{BATCH}"})]
    with pytest.raises(weir.WeirError):
        publish(proxy.url, LIMIT)
    assert len(proxy.requests[BATCH]) == 3


FORKS = """
async def publish_async(id):
    await anext(async_client.service(TailServiceClient, timeout=math.inf).tail_events(TailEventsRequest()))
    await async_client.publish({**event, "id": f"{id}-async"}, retry_for=0)

def publish(id):
    next(client.service(TailServiceClientSync, timeout=math.inf).tail_events(TailEventsRequest()))
    client.publish({**event, "id": id}, retry_for=0)
    asyncio.run(publish_async(id))

# As another Connect client would.
pyqwest.SyncClient().get(os.environ["WEIR_URL"] + "/healthz")
for id in ("parent", "child"):
    publish(id)
    if os.fork() != 0:
        assert os.wait()[1] == 0
        publish(f"{id}-again")
        break
    signal.alarm(25)
else:
    publish("grandchild")
"""


def test_clients_that_were_used_before_a_fork_work_on_both_sides(client: weir.Client, source: str) -> None:
    run(FORKS, source)
    processes = ["parent", "child", "grandchild", "child-again", "parent-again"]
    ids = [process + kind for process in processes for kind in ("", "-async")]
    assert [event.id for event in stored(client, source, len(ids))] == ids


SHARES_NO_CONNECTION = """
def publish(name):
    for n in range(50):
        assert client.publish({**event, "id": f"{name}{n}"}, retry_for=0).name.endswith(f":{name}{n}")

publish("first")
is_parent = os.fork() != 0
publish("parent" if is_parent else "child")
assert not is_parent or os.wait()[1] == 0
"""


@pytest.mark.release
def test_a_parent_and_its_child_get_their_own_responses(source: str) -> None:
    run(SHARES_NO_CONNECTION, source)


ABANDONS_STREAMS = """
async def main():
    await async_client.publish(event)
    async for _ in async_client.search(with_data=True):
        break
    async for _ in async_client.service(TailServiceClient, timeout=math.inf).tail_events(TailEventsRequest()):
        break
    await async_client.publish(event)

for _ in range(3):
    asyncio.run(main())
next(client.search(with_data=True))
client.publish(event)
"""


@pytest.mark.release
def test_nothing_needs_closing(client: weir.Client, source: str) -> None:
    client.publish({**EVENT, "source": source})
    stored(client, source, 1)
    assert run(ABANDONS_STREAMS) == ""


GATHERS = """
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))

async def main():
    patient = weir.AsyncClient(*arguments, timeout=60)
    receipts = await asyncio.gather(*(patient.publish(event, retry_for=0) for _ in range(1500)))
    assert len({receipt.name for receipt in receipts}) == 1500

asyncio.run(main())
"""


@pytest.mark.release
def test_1500_concurrent_publishes_need_few_files(source: str) -> None:
    assert run(GATHERS, source) == ""


STREAMS_REQUESTS = """
from connectrpc.errors import ConnectError
from weir.gen.weir.v1.ingest_connect import IngestServiceClientSync

def report():
    try:
        list(client.service(IngestServiceClientSync).stream_events(iter([])))
    except ConnectError as error:
        print(error, file=sys.stderr)

report()
if os.fork() == 0:
    signal.alarm(25)
    report()
else:
    assert os.wait()[1] == 0
"""


@pytest.mark.release
def test_a_child_does_not_hang_if_its_parent_has_streamed_requests() -> None:
    assert run(STREAMS_REQUESTS).count("Use publish_all instead") == 1


USES_TLS = """
def publish():
    client.publish(event, retry_for=0)
    asyncio.run(async_client.publish(event, retry_for=0))

publish()
is_parent = os.fork() != 0
publish()
assert not is_parent or os.wait()[1] == 0
"""


@pytest.mark.release
@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_a_certificate_must_be_trusted(tmp_path: Path) -> None:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", "key", "-out", "cert"], cwd=tmp_path, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with Proxy() as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = server.url.replace("http", "https")
        with pytest.raises(weir.PublishError, match=r"was not published.*CERTIFICATE_VERIFY_FAILED"):
            weir.Client(url, os.environ["WEIR_TOKEN"]).publish(EVENT, retry_for=0)
        run(USES_TLS, WEIR_URL=url, SSL_CERT_FILE=str(tmp_path / "cert"))
        server.shutdown()
    assert len(server.requests[BATCH]) == 6


def test_a_server_that_never_answers_gives_an_unknown_outcome(publish: Publish) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(weir.PublishError) as raised:
        publish(f"http://127.0.0.1:{silent.getsockname()[1]}", 0.05)
    assert (raised.value.code, raised.value.outcome) == (Code.DEADLINE_EXCEEDED, "unknown")


def test_a_call_continues_the_current_trace(publish: Publish, proxy: Proxy) -> None:
    with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, is_remote=False))):
        publish(proxy.url, LIMIT)
    assert proxy.last_headers["traceparent"] == f"00-{1:032}-{2:016}-00"


def test_a_call_goes_through_http_proxy(publish: Publish, proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", proxy.url)
    monkeypatch.setenv("no_proxy", "")
    publish(os.environ["WEIR_URL"], LIMIT)
    assert len(proxy.requests[BATCH]) == 1


def test_no_proxy_takes_domains_and_networks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("https_proxy", "proxy.test:3128")
    monkeypatch.setenv("no_proxy", "a.test, .B.test,192.0.2.0/25,::1")
    for host in ("a.test:8080", "x.a.test", "b.test", "192.0.2.1", "[::1]"):
        assert proxy_of(f"https://{host}") is None
    for host in ("xa.test", "192.0.2.200"):
        assert proxy_of(f"https://{host}") == "http://proxy.test:3128"


def test_a_response_of_many_megabytes_is_read(proxy: Proxy) -> None:
    page = SearchEventsResponse(next_page_token="a" * 10_000_000)
    answer = Answer(200, page.to_binary(), {"content-type": "application/proto"})
    proxy.faults["SearchEvents"] = [lambda _body, _forward: answer]
    received = proxy.client.service(SearchServiceClientSync).search_events(SearchEventsRequest())
    assert len(received.next_page_token) == 10_000_000


def test_a_stream_that_weir_refuses_has_its_reason() -> None:
    stranger = weir.Client(os.environ["WEIR_URL"], "wrong", timeout=LIMIT)
    with pytest.raises(weir.WeirError) as raised:
        next(stranger.search(with_data=True))
    assert raised.value.code == Code.UNAUTHENTICATED
    assert raised.value.reason is not None
