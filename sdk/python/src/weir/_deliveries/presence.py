"""Tells Weir what a consumer's pulls cannot: that it is too busy to pull, or that it stops."""

import asyncio
import math
import os
import secrets
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from importlib import metadata

from .._errors import WeirError, backoff, decoded_errors, is_retryable
from ..gen.weir.v1.delivery_pb import ReportConsumerRequest
from .leases import Calls

# Weir lists a consumer for a minute after each call.
HEARTBEAT = 15
REPORT_TIMEOUT = 2
# How long the report of a stop is repeated. Stopping takes this much longer during an outage.
STOP_REPORT = 3
MIN_RETRY_DELAY = 0.1
MAX_NAME_LENGTH = 100


class Presence:
    def __init__(self, calls: Calls, name: str | None, version: str | None) -> None:
        if name is None:
            name = f"{socket.gethostname()[:80]}:{os.getpid()}"
        self.version = "" if version is None else version
        for option, text in (("name", name), ("version", self.version)):
            if not (isinstance(text, str) and text.isprintable() and len(text) <= MAX_NAME_LENGTH):
                raise ValueError(f"{option} must be a string of at most {MAX_NAME_LENGTH} printable characters.")
        self.calls, self.name, self.client = calls, name, "weir-sdk (Python)"
        # This tells the consumer from others with its name.
        self.headers = {"weir-consumer-instance": secrets.token_hex(8)}
        # A frozen application can lack the metadata.
        with suppress(metadata.PackageNotFoundError):
            self.client += f" {metadata.version('weir-sdk')}"

    async def keep_alive(self, is_waiting: Callable[[], bool]) -> None:
        """Sends heartbeats until it is cancelled, except during a long poll, which is a sign of life itself."""
        while True:
            await asyncio.sleep(HEARTBEAT)
            if not is_waiting():
                # A heartbeat can be lost. Any fault that matters also shows in the pulls.
                with suppress(WeirError):
                    await self.report(REPORT_TIMEOUT)

    async def insist(self, *, stopped: bool = False, abandoned_wait_id: int = 0) -> None:
        """Repeats a report whose loss would make a stop look like a crash, or leave deliveries leased."""
        deadline, failures = time.monotonic() + STOP_REPORT, 0
        while (remaining := deadline - time.monotonic()) > 0:
            try:
                return await self.report(min(REPORT_TIMEOUT, remaining), stopped, abandoned_wait_id)
            except WeirError as error:
                if not is_retryable(error, has_succeeded=True):
                    return None
            # The delay is at most half of what is left, so that the last try comes shortly before the deadline.
            await asyncio.sleep(min(backoff(failures), max((deadline - time.monotonic()) / 2, MIN_RETRY_DELAY)))
            failures += 1
        return None

    async def report(self, timeout: float, stopped: bool = False, abandoned_wait_id: int = 0) -> None:
        request = ReportConsumerRequest(
            subscription=self.calls.subscription, consumer=self.name, client=self.client, stopped=stopped
        )
        request.abandoned_wait_id = abandoned_wait_id
        with decoded_errors():
            await self.calls.service.report_consumer(
                request, headers=self.headers, timeout_ms=math.ceil(timeout * 1000)
            )
