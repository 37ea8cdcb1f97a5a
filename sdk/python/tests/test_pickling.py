"""The package's exceptions can cross between processes. One that cannot be unpickled breaks a whole process pool."""

import pickle
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

import weir
from weir._inbox.errors import CallbackFailed, MarkedWithoutWork
from weir.testing import create_test_client


class RateLimited(weir.PostponeDelivery):
    def __init__(self, *, seconds: float) -> None:
        super().__init__(delay=seconds, whole_batch=True)


def state_of(value: object) -> object:
    """Exceptions are compared by identity, including those in the results of a BatchError."""
    if isinstance(value, BaseException):
        return type(value), value.args, {name: state_of(each) for name, each in vars(value).items()}
    return [*map(state_of, value)] if isinstance(value, list) else value


@pytest.mark.parametrize(
    "error",
    [
        weir.PostponeDelivery(delay=5),
        weir.PostponeDelivery(until=datetime.now(UTC) + timedelta(hours=1), whole_batch=True),
        RateLimited(seconds=5),
        weir.RetryDelivery("Busy", delay=5),
        weir.RejectDelivery("No customer"),
        weir.InboxError("NOT_COMMITTED", "Use a savepoint."),
        MarkedWithoutWork("It committed."),
        CallbackFailed(ValueError()),
    ],
)
def test_an_error_keeps_its_class_message_and_attributes(error: Exception) -> None:
    assert state_of(pickle.loads(pickle.dumps(error))) == state_of(error)


def test_a_batch_error_keeps_its_results() -> None:
    with pytest.raises(weir.BatchError) as raised:
        create_test_client().publish_all([{"source": "/a", "type": "t"}, {"source": "/a", "type": ""}])
    assert state_of(pickle.loads(pickle.dumps(raised.value))) == state_of(raised.value)


def test_a_postponement_crosses_from_a_process_pool() -> None:
    # The pool's process may be unable to import this module, so it gets the code as text.
    postpone = "import weir; raise weir.PostponeDelivery(delay=5)"
    with ProcessPoolExecutor(1) as pool, pytest.raises(weir.PostponeDelivery) as raised:
        pool.submit(exec, postpone, {}).result()
    assert raised.value.delay == 5
