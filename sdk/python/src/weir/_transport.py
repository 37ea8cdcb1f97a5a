"""Sends Connect's requests with HTTPX2.

Connect's own HTTP library, pyqwest, starts threads with its first request and cannot start them again, so after a fork
it would wait for ever. It only sends the requests that are streams, because HTTPX2 cannot read while it writes.
"""

import asyncio
import math
import os
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, closing, contextmanager
from typing import Any, ClassVar

import httpx2
import pyqwest
from opentelemetry import propagate

from ._pools import AsyncPool, async_pool, pool, proxy_of
from ._redirects import send, send_async
from .gen.weir.v1.tail_pb import TailEventsRequest

# In seconds. It also limits calls that have no timeout.
CONNECT_TIMEOUT = 30
DEFAULT_HEARTBEAT = 15
# How late a tail's heartbeat may be.
HEARTBEAT_GRACE = 2
# The bytes before each message of a stream.
ENVELOPE_SIZE = 5


class Transport:
    """A transport for both kinds of pyqwest client. Threads, event loops and forks can share it."""

    pyqwest_pid: ClassVar[int | None] = None

    def __init__(self, url: str) -> None:
        self.proxy = proxy_of(url)

    def execute_sync(self, request: pyqwest.SyncRequest) -> pyqwest.SyncResponse:
        if not isinstance(request.content, bytes):
            self.claim_pyqwest()
            return pyqwest.get_default_sync_transport().execute_sync(request)
        # Connect enforces the deadline only of asynchronous calls.
        timeout = timeout_of(request)
        deadline = time.monotonic() + (timeout or math.inf)

        def exchange() -> Iterator[Any]:
            with translated_errors(), closing(send(pool(self.proxy), to_httpx(request, timeout))) as response:
                # The generator has then started, so closing it releases the connection even if no content was read.
                yield response
                for chunk in response.iter_bytes():
                    if time.monotonic() > deadline:
                        raise TimeoutError
                    yield chunk

        head = next(content := exchange())
        return pyqwest.SyncResponse(status=head.status_code, headers=headers_of(head), content=content)

    async def execute(self, request: pyqwest.Request) -> pyqwest.Response:
        if not isinstance(request.content, bytes):
            self.claim_pyqwest()
            return await pyqwest.get_default_transport().execute(request)
        content = Exchange(await async_pool(self.proxy), to_httpx(request, None))
        try:
            head = await anext(content)
            return pyqwest.Response(status=head.status_code, headers=headers_of(head), content=content)
        except BaseException:
            await content.aclose()
            raise

    @classmethod
    def claim_pyqwest(cls) -> None:
        cls.pyqwest_pid = cls.pyqwest_pid or os.getpid()
        if cls.pyqwest_pid != os.getpid():
            raise RuntimeError("This process cannot stream requests, because its parent has. Use publish_all instead.")


class Exchange(AsyncIterator[Any]):
    """Yields a response, and then its content.

    A task owns the connection, so that closing need not wait. asyncio.run ends tasks in good order, whereas it closes
    the nested generators of an unfinished stream all at once, and logs errors if one of them waits.
    """

    def __init__(self, pool: AsyncPool, request: httpx2.Request) -> None:
        self.items = asyncio.Queue[object](1)
        self.task = asyncio.create_task(self.run(pool, request))

    async def run(self, pool: AsyncPool, request: httpx2.Request) -> None:
        # The wait ends before the deadline, so that the caller learns that nothing was sent.
        max_wait = min((timeout_of(request) or math.inf) / 2, CONNECT_TIMEOUT)
        try:
            with translated_errors():
                async with (
                    pool.slot(request, max_wait),
                    aclosing(await send_async(pool, request)) as response,
                    aclosing(response.aiter_bytes()) as chunks,
                ):
                    await self.items.put(response)
                    async for chunk in chunks:
                        await self.items.put(chunk)
            await self.items.put(StopAsyncIteration())
        except Exception as error:  # noqa: BLE001
            await self.items.put(error)

    async def __anext__(self) -> Any:  # noqa: ANN401
        if self.task.done() and self.items.empty():
            raise pyqwest.ReadError("The call was cancelled.")
        if isinstance(item := await self.items.get(), Exception):
            raise item
        return item

    async def aclose(self) -> None:
        self.task.cancel()


def timeout_of(request: pyqwest.SyncRequest | httpx2.Request) -> float | None:
    return int(request.headers.get("connect-timeout-ms", "0")) / 1000 or None


def max_silence_of(request: pyqwest.SyncRequest | pyqwest.Request) -> float | None:
    """How long a tail waits for a message, because a connection that has gone silent reports no error."""
    if not request.url.endswith("/TailEvents") or not isinstance(request.content, bytes):
        return None
    interval = TailEventsRequest.from_binary(request.content[ENVELOPE_SIZE:]).heartbeat_interval
    # Weir rejects an interval below a second.
    return 2 * (DEFAULT_HEARTBEAT if interval is None else max(interval.to_seconds(), 1)) + HEARTBEAT_GRACE


def to_httpx(request: pyqwest.SyncRequest | pyqwest.Request, timeout: float | None) -> httpx2.Request:
    trace_context: dict[str, str] = {}
    propagate.inject(trace_context)
    headers = [*request.headers.items(), *(each for each in trace_context.items() if each[0] not in request.headers)]
    read = min(filter(None, (timeout, max_silence_of(request))), default=None)
    timeouts = httpx2.Timeout(timeout, read=read, connect=min(timeout or math.inf, CONNECT_TIMEOUT)).as_dict()
    return httpx2.Request(
        request.method, request.url, headers=headers, content=request.content, extensions={"timeout": timeouts}
    )


def headers_of(response: httpx2.Response) -> pyqwest.Headers:
    return pyqwest.Headers(response.headers.multi_items())


@contextmanager
def translated_errors() -> Iterator[None]:
    """Raises what pyqwest would. A ConnectionError promises that nothing was sent."""
    try:
        yield
    except httpx2.TimeoutException as error:
        raise TimeoutError from error
    except (httpx2.ConnectError, httpx2.ProxyError) as error:
        raise ConnectionError(str(error)) from error
    except httpx2.HTTPError as error:
        raise pyqwest.ReadError(str(error) or "The connection was closed.") from error
