"""Waits for observable state."""

import time
from collections.abc import Callable
from typing import TypeVar

Result = TypeVar("Result")

PAUSE_SECONDS_MIN = 0.01
PAUSE_SECONDS_MAX = 0.2


class WaitTimeout(RuntimeError):
    """Unlike `TimeoutError`, this is not an `OSError`, so an enclosing wait does not ignore it."""


def wait_for(what: str, probe: Callable[[], Result | None], seconds: float = 120) -> Result:
    """Calls `probe` until it returns a true value, and returns that value.

    An `OSError` counts as false, because a server that is starting refuses connections and has not written its files.
    """
    deadline, pause = time.monotonic() + seconds, PAUSE_SECONDS_MIN
    while True:
        last_error = None
        try:
            if result := probe():
                return result
        except OSError as error:
            last_error = error
        if time.monotonic() > deadline:
            raise WaitTimeout(f"Timed out after {seconds:g} s while waiting for {what}.") from last_error
        time.sleep(pause)
        pause = min(2 * pause, PAUSE_SECONDS_MAX)
