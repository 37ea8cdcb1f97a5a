"""What the blocking and the asynchronous client share: a URL, a key, and the generated clients."""

import math
import re
import sys
from collections.abc import Awaitable, Callable
from typing import Any

import pyqwest
from connectrpc.client import ConnectClient, ConnectClientSync
from connectrpc.errors import ConnectError
from connectrpc.request import RequestContext

from ._deliveries.consume import BATCH_DEFAULTS, BatchOptions, ConsumeOptions, Consumer
from ._deliveries.tracing import UntracedDeliveryClient
from ._log import Log, Logger
from ._signals import raise_if_from_signal
from ._transport import Transport
from .gen.weir.v1.search_pb import ExportEventsRequest, SearchEventsRequest, Summary


class BaseClient:
    def __init__(self, url: str, key: str, *, timeout: float = 10, logger: Logger | None = None) -> None:
        # Neither message quotes its argument, because the two may have been swapped.
        if not isinstance(url, str) or not re.fullmatch(r"https?://[^\s/?#@]+(/[^\s?#]*)?", url):
            raise ValueError('url must be such as "http://127.0.0.1:8080", without credentials or a query.')
        if isinstance(key, str) and "\ufeff" in key:
            raise ValueError('key contains a byte order mark. Read its file with encoding="utf-8-sig".')
        if not isinstance(key, str) or not re.fullmatch(r"[!-~]+", key.strip()):
            raise ValueError('key must be an API key or a token: ASCII text without spaces, and without "Bearer".')
        self._url = url.rstrip("/")
        self._interceptor = Interceptor(key.strip())
        self._timeout_ms = to_timeout_ms(timeout)
        self._log = Log(logger)
        self._transport = Transport(self._url)

    def __repr__(self) -> str:
        return f"<weir.{type(self).__name__} {self._url}>"

    def _has_succeeded(self) -> bool:
        return self._interceptor.has_succeeded

    def service[Service: ConnectClientSync | ConnectClient](
        self, client_class: type[Service], *, timeout: float | None = None
    ) -> Service:
        """Creates a generated client from `weir.gen`, synchronous or asynchronous, with this URL and key.

        `timeout` defaults to this client's timeout. For a stream, pass `math.inf`. The generated clients do not retry,
        and raise ConnectError, which `WeirError.of` decodes.
        """
        http_class: Any = pyqwest.SyncClient if issubclass(client_class, ConnectClientSync) else pyqwest.Client
        return client_class(
            self._url,
            timeout_ms=self._timeout_ms if timeout is None else to_timeout_ms(timeout),
            # A pull or a page can exceed Connect's default limit of 4 MB. Weir bounds its own responses.
            read_max_bytes=None,
            interceptors=[self._interceptor, UnaryChecks(self._log)],
            http_client=http_class(self._transport),
        )

    def _consumer(
        self, subscription: str, handler: object, options: dict[str, Any], *, is_async: bool, takes_batches: bool
    ) -> Consumer:
        known = ["inbox", *(BatchOptions if takes_batches else ConsumeOptions).__annotations__]
        if unknown := [key for key in options if key not in known]:
            raise TypeError(f"Got an unexpected keyword argument {unknown[0]!r}. Expected any of: {', '.join(known)}.")
        if takes_batches:
            options = BATCH_DEFAULTS | options
        service = self.service(UntracedDeliveryClient)
        return Consumer(service, self._log, subscription, handler, is_async, takes_batches, **options)


def search_request(filter: str, order_by: str) -> SearchEventsRequest:
    return SearchEventsRequest(filter=filter, order_by=order_by, summaries=[Summary.NONE], allow_partial=True)


def export_request(filter: str, order_by: str) -> ExportEventsRequest:
    return ExportEventsRequest(filter=filter, order_by=order_by, allow_partial=True)


def to_timeout_ms(seconds: float) -> int | None:
    if not seconds > 0:
        raise ValueError(f"timeout must be more than 0 seconds, not {seconds}.")
    return None if seconds == math.inf else math.ceil(seconds * 1000)


class Interceptor:
    """Sends the key, notes whether any call has succeeded, and lets a signal handler's exception through.

    It serves both kinds of generated client.
    """

    def __init__(self, key: str) -> None:
        # In a closure, so that tools that print an object's attributes do not find it.
        self._header: Callable[[], str] = lambda: f"Bearer {key}"
        self.has_succeeded = False

    def on_start_sync(self, ctx: RequestContext[Any, Any]) -> BaseException | None:
        ctx.request_headers["authorization"] = self._header()
        return sys.exception()

    def on_end_sync(self, token: BaseException | None, ctx: RequestContext[Any, Any], error: Exception | None) -> None:
        if error is None:
            self.has_succeeded = True
        elif isinstance(error, ConnectError):
            raise_if_from_signal(error, earlier=token)

    async def on_start(self, ctx: RequestContext[Any, Any]) -> BaseException | None:
        return self.on_start_sync(ctx)

    async def on_end(self, token: BaseException | None, ctx: RequestContext[Any, Any], error: Exception | None) -> None:
        self.on_end_sync(token, ctx, error)


def check_request(request: Any, ctx: RequestContext[Any, Any]) -> None:  # noqa: ANN401
    """Connect encodes any message, so the request of another method could lose the field that narrows it."""
    expected = ctx.method.input
    # A program may pass a resource, such as a subscription, for the sake of its name.
    is_resource = not type(request).__name__.endswith("Request")
    if isinstance(request, expected) or is_resource:
        return
    known = {(field.number, field.name) for field in expected.desc().fields}
    if lost := [field.name for field in request if (field.number, field.name) not in known]:
        raise TypeError(
            f"{ctx.method.name} was not sent, because it would ignore or misread {', '.join(lost)}. "
            f"It takes {expected.__name__}, not {type(request).__name__}."
        )


class UnaryChecks:
    """Checks a request's type and warns of the settings that an update has cleared, for both kinds of client."""

    def __init__(self, log: Log) -> None:
        self._log = log

    def intercept_unary_sync[Request, Response](
        self,
        call_next: Callable[[Request, RequestContext[Any, Any]], Response],
        request: Request,
        ctx: RequestContext[Any, Any],
    ) -> Response:
        check_request(request, ctx)
        return self._report(ctx.method.name, request, call_next(request, ctx))

    async def intercept_unary[Request, Response](
        self,
        call_next: Callable[[Request, RequestContext[Any, Any]], Awaitable[Response]],
        request: Request,
        ctx: RequestContext[Any, Any],
    ) -> Response:
        check_request(request, ctx)
        return self._report(ctx.method.name, request, await call_next(request, ctx))

    def _report[Response](self, method: str, request: object, response: Response) -> Response:
        is_change = method.startswith("Update") and not getattr(request, "validate_only", False)
        if is_change and (cleared := getattr(response, "cleared_fields", None)):
            self._log.warn("%s cleared what its mask selects and the request left out: %s.", method, ", ".join(cleared))
        return response
