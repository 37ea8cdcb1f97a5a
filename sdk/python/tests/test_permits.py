"""How consumers share a pool's connections. test/sdk/scenarios/ runs the same rules with real pools."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack

import pytest

from weir._inbox.permits import Permits

type Requests = list[tuple[Future[None], ExitStack]]


def request(permits: Permits, consumer: str, count: int) -> Requests:
    return [(stack.enter_context(permits.request(consumer)), stack) for stack in [ExitStack() for _ in range(count)]]


def granted(requests: Requests) -> int:
    return sum(future.done() for future, _ in requests)


@pytest.fixture
def create() -> Iterator[Callable[..., Permits]]:
    def create(limit: int, *consumers: object) -> Permits:
        permits = Permits(None, limit)
        for consumer in consumers:
            running.enter_context(permits.shared_with(consumer))
        return permits

    with ExitStack() as running:
        yield create


@pytest.mark.parametrize(("limit", "idle", "expected"), [(9, 0, 9), (9, 1, 8), (9, 20, 8), (3, 1, 2), (2, 1, 2)])
def test_idle_consumers_cost_a_busy_one_at_most_one_permit(
    create: Callable[..., Permits], limit: int, idle: int, expected: int
) -> None:
    assert granted(request(create(limit, "busy", *range(idle)), "busy", 20)) == expected


def test_the_reserved_permit_is_free_again_when_the_other_consumer_stops(create: Callable[..., Permits]) -> None:
    permits = create(3, "slow")
    with permits.shared_with("quick"):
        slow = request(permits, "slow", 5)
        for _ in range(2):
            with permits.request("quick") as permit:
                assert permit.done()
        assert granted(slow) == 2
    assert granted(slow) == 3


def test_a_freed_permit_goes_to_the_consumer_that_holds_the_fewest(create: Callable[..., Permits]) -> None:
    permits = create(6, "early", "late")
    early, late = request(permits, "early", 20), request(permits, "late", 20)
    assert (granted(early), granted(late)) == (5, 1)
    for _, stack in early[:3]:
        stack.close()
    assert (granted(early[3:]), granted(late)) == (3, 3)
