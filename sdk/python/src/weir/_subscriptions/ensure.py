"""Implements `ensure_subscription` for both clients. The rules are those of sdk/subscriptions/ensure.ts."""

import asyncio
import time
from copy import copy

from connectrpc.code import Code
from connectrpc.errors import ConnectError
from protobuf.wkt import FieldMask

from .._errors import WeirError, backoff, decoded_errors, is_retryable
from .._log import Log
from ..gen.weir.v1.subscription_connect import SubscriptionServiceClient
from ..gen.weir.v1.subscription_pb import GetSubscriptionRequest, Subscription, UpdateSubscriptionRequest
from .declaration import Declaration

# Another caller has written the subscription since it was read.
CONFLICTS = {"SUBSCRIPTION_EXISTS", "ETAG_MISMATCH"}
# Conflicts are retried this often even after `retry_for`, because they are not an outage.
MIN_CONFLICT_RETRIES = 3
# The fields of a pull subscription that no update can change.
IMMUTABLE = ("ordered", "pull.coalesce")

# The subscription, and warnings about it.
type Outcome = tuple[Subscription | None, list[str]]


async def ensure(
    service: SubscriptionServiceClient, log: Log, declaration: Declaration, *, update: bool | None, retry_for: float
) -> Subscription:
    """Every retry begins by reading, so a write whose response was lost is not repeated."""
    if not isinstance(update, bool | None):
        raise TypeError("update must be True or False.")
    deadline, failures = time.monotonic() + retry_for, 0
    while True:
        try:
            subscription, warnings = await reconcile(service, declaration, update=update)
            break
        except WeirError as error:
            failures += 1
            is_conflict, left = error.reason in CONFLICTS, deadline - time.monotonic()
            if is_conflict and failures <= MIN_CONFLICT_RETRIES:
                continue
            if not (left > 0 and (is_conflict or is_retryable(error, has_succeeded=False))):
                raise
            log.warn_once("Could not ensure %s, and will retry", declaration.name, error=error)
            await asyncio.sleep(min(left, backoff(failures, error.retry_after)))
    for warning in warnings:
        log.warn("%s: %s", declaration.name, warning)
    assert subscription is not None
    return subscription


async def reconcile(service: SubscriptionServiceClient, declaration: Declaration, *, update: bool | None) -> Outcome:
    try:
        with decoded_errors():
            stored = await service.get_subscription(GetSubscriptionRequest(name=declaration.name))
    except WeirError as error:
        if error.reason != "SUBSCRIPTION_NOT_FOUND":
            raise
        with decoded_errors():
            created = await service.create_subscription(declaration.create_request())
        return created.subscription, created.warnings
    current = stored.subscription
    assert current is not None
    if not (paths := declaration.find_differences(current)):
        return current, []
    if "pull" in paths:
        raise refusal(f"{declaration.name} exists, but is not a pull subscription. Choose another id.")
    if update is None and (fixed := " and ".join(path for path in paths if path in IMMUTABLE)):
        raise refusal(
            f"{declaration.name} differs from the declaration in {fixed}, which cannot be changed. "
            "Choose another id, or pass update=False to use it as it is."
        )
    # It never updates unasked, because an old replica that restarts would restore its old filter.
    if update is None and "filter" in paths:
        raise refusal(
            f"{declaration.name} has another filter than the declaration. "
            "Pass update=True in your deploy step to change it, or update=False to use it as it is."
        )
    if not update:
        return current, [
            f"These fields differ from the declaration, and were not changed: {', '.join(paths)}. "
            "To change them, call ensure_subscription with update=True in your deploy step."
        ]
    changes = copy(declaration.subscription)
    changes.etag = current.etag
    request = UpdateSubscriptionRequest(subscription=changes, update_mask=FieldMask(paths=paths))
    with decoded_errors():
        updated = await service.update_subscription(request)
    return updated.subscription, updated.warnings


def refusal(message: str) -> WeirError:
    return WeirError.of(ConnectError(Code.FAILED_PRECONDITION, message))
