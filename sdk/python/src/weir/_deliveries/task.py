"""A pulled delivery, and where it is in its consumer.

    BLOCKED <-> WAITING <-> RUNNING --> REPORTING --> ENDED
                  ^ v          v            ^
                CHECKING    ABANDONED ------+

A task that is waiting or blocked goes straight to REPORTING if it is given back. One that is running returns to WAITING
if its batch has failed because of another event. An abandoned one whose lease is left to expire just ends.
"""

from dataclasses import dataclass
from enum import IntEnum, auto

from .leases import Lease


class State(IntEnum):
    WAITING = auto()
    """Its handler has not begun."""
    BLOCKED = auto()
    """The handler of an earlier attempt at the same delivery has not returned."""
    CHECKING = auto()
    """It has waited for so long that the consumer asks Weir whether it may still begin."""
    RUNNING = auto()
    ABANDONED = auto()
    """Its handler has run out of time, but has not returned."""
    REPORTING = auto()
    """Its result is on its way to Weir."""
    ENDED = auto()


@dataclass(eq=False)
class Task:
    """Times are those of time.monotonic. Only the scheduler changes it."""

    lease: Lease
    previous: Task | None
    """The task before it in its run. It may begin only after that one has succeeded, or in the same batch."""
    state: State = State.WAITING
    part: Task | None = None
    """After its batch has failed, the first task of the part with which it is tried again."""
    has_succeeded: bool = False

    def __post_init__(self) -> None:
        pulled, pull = self.lease.pulled, self.lease.pull
        self.name, self.is_isolated = pulled.name, pulled.isolated
        self.group: str = pulled.group
        """Its group, if the subscription's groups take turns. Otherwise empty."""
        self.size = 0 if pulled.event is None else pulled.event.data_size
        self.received = pull.received
        self.checked = pull.received
        """When Weir last said that it may begin."""
