"""Tells Weir what a consumer's pulls cannot: that it is too busy to pull, or that it stops."""

import asyncio
import os
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from importlib import metadata

from ._errors import WeirError, decoded_errors
from ._leases import Calls
from .gen.weir.v1.delivery_pb import ReportConsumerRequest

# In seconds. Weir lists a consumer for a minute after each call.
HEARTBEAT = 15
REPORT_TIMEOUT_MS = 1000
# A report that names a wait is worth repeating, because it may have met a dead connection from the pool.
MAX_TRIES = 3
MAX_NAME_LENGTH = 100


class Presence:
    def __init__(self, calls: Calls, name: str | None) -> None:
        if name is None:
            name = f"{socket.gethostname()[:80]}:{os.getpid()}"
        if not (isinstance(name, str) and name.isprintable() and len(name) <= MAX_NAME_LENGTH):
            raise ValueError(f"name must be a string of at most {MAX_NAME_LENGTH} printable characters.")
        self.calls, self.name, self.client = calls, name, "weir-sdk (Python)"
        # This tells the consumer from others with its name.
        self.headers = {"weir-consumer-instance": secrets.token_hex(8)}
        # A frozen application can lack the metadata.
        with suppress(metadata.PackageNotFoundError):
            self.client += f" {metadata.version('weir-sdk')}"

    async def keep_alive(self, is_waiting: Callable[[], bool]) -> None:
        """Sends heartbeats until it is cancelled, except during a wait, which is a sign of life itself."""
        while True:
            await asyncio.sleep(HEARTBEAT)
            if not is_waiting():
                await self.report(stopped=False)

    async def report(self, *, stopped: bool, abandoned_wait_id: int = 0) -> None:
        request = ReportConsumerRequest(
            subscription=self.calls.subscription, consumer=self.name, client=self.client, stopped=stopped
        )
        request.abandoned_wait_id = abandoned_wait_id
        # Errors are ignored. Weir 0.6 lacks this method, and any other fault also shows in the pulls.
        for _ in range(MAX_TRIES if abandoned_wait_id else 1):
            with suppress(WeirError), decoded_errors():
                await self.calls.service.report_consumer(request, headers=self.headers, timeout_ms=REPORT_TIMEOUT_MS)
                return
