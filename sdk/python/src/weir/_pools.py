"""Connection pools. Each process has its own, and so does each event loop, because neither can use another's."""

import asyncio
import os
import socket
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import cache
from ipaddress import ip_address, ip_network
from typing import Any
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

import httpx2

# A call never waits for a connection that a long stream holds. Idle connections can all go silent together, as after a
# failover, so they expire before a call's default timeout, and its retry gets a new one.
LIMITS = httpx2.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=5)
CALLS_PER_METHOD = 64
# A stream without a timeout ends if its server has vanished.
SOCKET_OPTIONS = [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)] + [
    (socket.IPPROTO_TCP, getattr(socket, name), 30)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPINTVL")
    if hasattr(socket, name)
]

tls_context = cache(httpx2.create_ssl_context)


class AsyncPool(httpx2.AsyncHTTPTransport):
    """Limits the concurrent calls, because each needs a socket and tasks are much cheaper than sockets."""

    def __init__(self, proxy: str | None) -> None:
        super().__init__(**options(proxy))
        # Each method has its own, so that a burst of publishes cannot delay an acknowledgement.
        self.semaphores = defaultdict[tuple[bytes, str], asyncio.Semaphore](lambda: asyncio.Semaphore(CALLS_PER_METHOD))

    @asynccontextmanager
    async def slot(self, request: httpx2.Request, max_wait: float) -> AsyncIterator[None]:
        """Surrounds a call. Pulls and streams are not limited, because an idle one would hold up the others."""
        url, media_type = request.url, request.headers.get("content-type", "")
        if url.path.endswith("/PullDeliveries") or media_type.startswith("application/connect+"):
            yield
            return
        semaphore = self.semaphores[url.netloc, url.path]
        try:
            async with asyncio.timeout(max_wait):
                await semaphore.acquire()
        except TimeoutError:
            advice = "Check that Weir responds, or make fewer calls at once, as publish_all does."
            raise ConnectionError(f"All {CALLS_PER_METHOD} connections stayed busy. {advice}") from None
        try:
            yield
        finally:
            semaphore.release()


# The keys have a process id, because uWSGI forks without running the hooks of os.register_at_fork. A child leaves the
# pools that it inherits alone: closing one would also remove its sockets from the parent's event loop.
pools: dict[tuple[int, str | None], httpx2.HTTPTransport] = {}
async_pools: dict[tuple[int, str | None, asyncio.AbstractEventLoop], tuple[AsyncPool, object]] = {}


def pool(proxy: str | None) -> httpx2.HTTPTransport:
    key = os.getpid(), proxy
    return pools.get(key) or pools.setdefault(key, httpx2.HTTPTransport(**options(proxy)))


async def async_pool(proxy: str | None) -> AsyncPool:
    """The pool of the running event loop, which closes it when it ends."""
    key = os.getpid(), proxy, asyncio.get_running_loop()
    if key not in async_pools:
        for other in async_pools.copy():
            if other[2].is_closed():
                async_pools.pop(other, None)
        created = AsyncPool(proxy)
        async_pools[key] = created, (closer := close_with_loop(created))
        await anext(closer)
    return async_pools[key][0]


async def close_with_loop(pool: httpx2.AsyncHTTPTransport) -> AsyncGenerator[None]:
    """An event loop has no hook for its end, but asyncio.run closes the generators that have started in it."""
    async with pool:
        yield


def options(proxy: str | None) -> dict[str, Any]:
    return {"verify": tls_context(), "limits": LIMITS, "proxy": proxy, "socket_options": SOCKET_OPTIONS}


def proxy_of(url: str) -> str | None:
    """The proxy that HTTP_PROXY, HTTPS_PROXY, ALL_PROXY and NO_PROXY choose for a URL, with curl's rules."""
    proxies, parts = getproxies_environment(), urlsplit(url)
    proxy = proxies.get(parts.scheme) or proxies.get("all")
    if not proxy or any(covers(each.strip(), parts.hostname or "") for each in proxies.get("no", "").split(",")):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def covers(entry: str, host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host) in ip_network(entry, strict=False)
    return entry == "*" or f".{host}".endswith(f".{entry.lstrip('.').lower()}")
