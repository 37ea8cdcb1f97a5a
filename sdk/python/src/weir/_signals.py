"""Finds the exception of a signal handler, such as that of a time limit, behind the error of a call.

Python raises it in whatever code is running. Connect and HTTPX2 catch it there, and report a failure of the network.
Its class says nothing, because a handler may raise the same TimeoutError as a socket.
"""

import signal
from itertools import pairwise
from traceback import walk_tb
from types import FrameType


def raise_if_from_signal(error: BaseException, earlier: BaseException | None) -> None:
    """`earlier` is the exception that the caller was handling when the call began, which is no cause of the error."""
    chain: list[BaseException] = []
    link: BaseException | None = error
    while link is not None and link is not earlier and link not in chain:
        if any(is_signal_handler(frame, below) for (below, _), (frame, _) in pairwise(walk_tb(link.__traceback__))):
            raise link from link.__cause__
        chain.append(link)
        link = link.__cause__ or link.__context__


def is_signal_handler(frame: FrameType, below: FrameType) -> bool:
    """Python passes a handler the frame that it interrupts. One that has deleted its arguments is still registered."""
    arguments = (each for value in frame.f_locals.values() for each in (value if type(value) is tuple else [value]))
    registered = (getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals())
    return any(each is below for each in arguments) or frame.f_code in registered
