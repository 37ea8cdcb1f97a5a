"""Decodes failed calls, and decides which are worth a retry. The rules are those of sdk/rpc/retry.ts."""

import random
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from email.utils import mktime_tz, parsedate_tz
from typing import NamedTuple, Self

from connectrpc.client import ResponseMetadata
from connectrpc.code import Code
from connectrpc.errors import ConnectError

from .gen.google.rpc.error_details_pb import BadRequest, ErrorInfo, RetryInfo
from .gen.google.rpc.status_pb import Status

# Worth a retry if the error did not come from Weir.
TRANSIENT_CODES = {
    Code.CANCELED,
    Code.UNKNOWN,
    Code.DEADLINE_EXCEEDED,
    Code.RESOURCE_EXHAUSTED,
    Code.ABORTED,
    Code.INTERNAL,
    Code.UNAVAILABLE,
}
# Connect lists its codes in gRPC's order.
CODES_BY_NUMBER = dict(enumerate(Code, start=1))
# In seconds. A proxy cannot know when Weir will be back.
MAX_RETRY_AFTER = 30.0


class Violation(NamedTuple):
    """A problem with one field of a request, such as "event.attributes.time"."""

    field: str
    description: str
    reason: str


class WeirError(Exception):
    """A failed call."""

    code: Code = Code.UNKNOWN
    """The Connect code."""
    reason: str | None = None
    """Weir's reason, such as "INVALID_FILTER". None if the error came from the network or a proxy."""
    metadata: Mapping[str, str] = {}
    """Details that depend on the reason, such as limit, actual and unit."""
    violations: Sequence[Violation] = ()
    """Every problem in the request."""
    retry_after: float | None = None
    """The seconds to wait before a retry, if Weir or a proxy suggested a delay."""

    @classmethod
    def of(cls, error: ConnectError | Self) -> Self:
        """Decodes the error of a generated client. A WeirError, such as a PublishError, is returned as it is."""
        if not isinstance(error, ConnectError):
            return error
        decoded = cls(error.message or error.code.value)
        decoded.code = error.code
        for detail in error.details:
            if isinstance(info := detail.value(ErrorInfo), ErrorInfo) and info.domain == "weir":
                decoded.reason, decoded.metadata = info.reason, dict(info.metadata)
            elif isinstance(retry := detail.value(RetryInfo), RetryInfo) and retry.retry_delay is not None:
                decoded.retry_after = retry.retry_delay.to_seconds()
            elif isinstance(bad := detail.value(BadRequest), BadRequest):
                decoded.violations = [Violation(v.field, v.description, v.reason) for v in bad.field_violations]
        return decoded


def error_of_status(status: Status) -> WeirError:
    """Decodes the status of one event in a batch like the error of a call."""
    return WeirError.of(ConnectError(CODES_BY_NUMBER.get(status.code, Code.UNKNOWN), status.message, status.details))


@contextmanager
def decoded_errors() -> Iterator[None]:
    """Surrounds a unary call. Raises a WeirError whose cause is the network's error, if there was one."""
    with ResponseMetadata() as response:
        try:
            yield
        except ConnectError as error:
            decoded = WeirError.of(error)
            if decoded.reason is None and response.http_status is not None:
                advice = "Check the URL and any proxy in front of Weir."
                decoded.args = (f"Unexpected response: HTTP {response.http_status} ({decoded}). {advice}",)
                if response.http_status == 413:
                    decoded.code, decoded.reason = Code.RESOURCE_EXHAUSTED, "MESSAGE_TOO_LARGE"
            if decoded.retry_after is None:
                decoded.retry_after = parse_retry_after(response.headers.get("retry-after", ""))
            raise decoded from error.__cause__


def parse_retry_after(header: str) -> float | None:
    """Retry-After is a number of seconds, or a date."""
    if header.isdecimal():
        return min(float(header), MAX_RETRY_AFTER)
    try:
        date = parsedate_tz(header)
        return None if date is None else min(max(0.0, mktime_tz(date) - time.time()), MAX_RETRY_AFTER)
    except ValueError, OverflowError:
        return None


def is_retryable(error: WeirError, *, has_succeeded: bool) -> bool:
    """Once an earlier call has succeeded, a proxy's 404 or a query timeout no longer means a wrong URL or request."""
    if error.reason is None:
        return error.code in TRANSIENT_CODES or (has_succeeded and error.code in (Code.UNIMPLEMENTED, Code.NOT_FOUND))
    if error.reason == "QUERY_TIMEOUT":
        return has_succeeded
    return error.retry_after is not None or error.reason == "DEADLINE_EXCEEDED"


def backoff(failures: int, retry_after: float | None = None) -> float:
    """The seconds before a retry: the server's delay, plus exponential backoff with full jitter."""
    return (retry_after or 0.0) + random.uniform(0, min(5.0, 0.1 * 2 ** min(failures, 6)))
