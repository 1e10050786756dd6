"""Shifts the wall clock of the gateway and the identity providers, so that a month ends during the run."""

import struct
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from deployment import Deployment

SHIM = Path(__file__).resolve().parents[1] / "support/shim/wall.c"
# The clock starts this much earlier than the traffic needs, and skips what the setup did not use.
SETUP_SECONDS = 600


class MonthClock:
    def __init__(self, host: Deployment, seconds_left: float) -> None:
        """The month will end `seconds_left` after the call of `start_countdown`."""
        self.seconds_left = seconds_left
        # The clock must be ahead, because the certificates are not valid in the past.
        earliest = datetime.now(UTC) + timedelta(seconds=seconds_left + 2 * SETUP_SECONDS)
        following = earliest.replace(day=1) + timedelta(days=31)
        self.month_end = datetime(following.year, following.month, 1, tzinfo=UTC)
        self.file = host.folder / "wall-offset"
        self.file.touch()
        self.set_time_left(seconds_left + SETUP_SECONDS)
        host.run("cc", "-shared", "-fPIC", "-O1", "-o", "wall.so", SHIM, "-ldl")
        self.environment = {"LD_PRELOAD": str(host.folder / "wall.so"), "WALL_AHEAD": str(self.file)}

    def set_time_left(self, seconds: float) -> None:
        self.ahead = int(self.month_end.timestamp() - seconds - time.time())
        # The processes have mapped the file, so it must not be truncated.
        with self.file.open("r+b") as file:
            file.write(struct.pack("<q", self.ahead))

    def start_countdown(self) -> None:
        self.set_time_left(self.seconds_left)

    def now(self) -> float:
        return time.time() + self.ahead
