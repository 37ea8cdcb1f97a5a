"""Measures how long synchronous code keeps a consumer from sending results and extending leases."""

import time

# In seconds. A gap of this length between two ticks means that the event loop was blocked.
MIN_BLOCK = 0.25


class EventLoopWatch:
    def __init__(self) -> None:
        self.ticked, self.total = time.monotonic(), 0.0

    def tick(self) -> None:
        """Call it several times within MIN_BLOCK."""
        self.total, self.ticked = self.blocked(), time.monotonic()

    def blocked(self) -> float:
        """The seconds for which the event loop has been blocked in all, including by the code that is running now."""
        if (gap := time.monotonic() - self.ticked) >= MIN_BLOCK:
            self.total, self.ticked = self.total + gap, self.ticked + gap
        return self.total
