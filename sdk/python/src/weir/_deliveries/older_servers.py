"""Everything that a consumer knows about older releases of Weir.

During an upgrade, any call can reach an older server, which ignores the fields that it does not know.

- 0.6 added ReleaseDeliveries and RejectDeliveries.
- 0.7 added acknowledgements in a pull, runs, `wait_only`, postponing and ReportConsumer.
- 0.8 added handovers, and the `delay` of a release.
- 0.9 added the `backoff` of a release.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from protobuf.wkt import Duration

from .._errors import WeirError, decoded_errors
from ..gen.weir.v1 import delivery_pb as pb
from ..gen.weir.v1.delivery_connect import DeliveryServiceClient

# Without `wait_only`, a long poll leases what becomes due, so a stop must let it finish. It lasts this many seconds.
MAX_LEASING_WAIT = 2.0
POSTPONING_NEEDS_UPGRADE = "It needs Weir 0.7 or newer."


class ServerSupport(NamedTuple):
    """What a response shows about its server. The defaults are for a server that has not answered."""

    accepts_acks: bool = False
    """Whether a pull can carry acknowledgements."""
    can_release: bool = False
    """Whether it is known to take deliveries back."""
    can_back_off: bool = False
    """Whether it is known to apply the backoff of a release."""
    can_postpone: bool = False
    """If not, it would hand a postponed delivery out again at once."""

    def make_long_poll(self, request: pb.PullDeliveriesRequest, seconds: float) -> None:
        """The request keeps its counts, because it may reach a server that ignores `wait_only`."""
        request.wait_only = self.accepts_acks
        request.wait = Duration.from_seconds(seconds if request.wait_only else min(seconds, MAX_LEASING_WAIT))


def support_of(response: pb.PullDeliveriesResponse) -> ServerSupport:
    is_at_least_07 = response.accepts_acks
    return ServerSupport(is_at_least_07, is_at_least_07, response.accepts_backoff, is_at_least_07)


def expired_acks_of(response: pb.PullDeliveriesResponse) -> list[str] | None:
    """The expired ack ids among those that a pull has carried. None if the server has ignored the acknowledgements."""
    return response.expired_ack_ids if response.accepts_acks else None


async def send_release(service: DeliveryServiceClient, request: pb.ReleaseDeliveriesRequest) -> list[str]:
    """Returns the ack ids whose leases had ended. A `delay` may be ignored, so it needs a `due_time` too."""
    with unless_method_is_missing():
        return (await service.release_deliveries(request)).expired_ack_ids
    # The leases are left to expire. A nack could use up the last attempt of a delivery that no handler has seen.
    return []


async def send_rejection(service: DeliveryServiceClient, request: pb.RejectDeliveriesRequest) -> list[str]:
    """Like `send_release`. A server without the method gets a nack, and retries the deliveries."""
    with unless_method_is_missing():
        return (await service.reject_deliveries(request)).expired_ack_ids
    nack = pb.NackDeliveriesRequest(subscription=request.subscription, ack_ids=request.ack_ids, error=request.error)
    with decoded_errors():
        return (await service.nack_deliveries(nack)).expired_ack_ids


@contextmanager
def unless_method_is_missing() -> Iterator[None]:
    """Continues after the block if the server lacks the method that the block calls."""
    try:
        with decoded_errors():
            yield
    except WeirError as error:
        # A proxy's 404 has the same code, but no reason.
        if error.reason != "UNIMPLEMENTED":
            raise
