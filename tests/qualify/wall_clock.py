"""Converts the gateway's timestamps to the monotonic clock that the evidence uses.

The wall clock of a virtual machine can jump during a run, so one offset is not enough.
"""

import math
import time
from dataclasses import dataclass, field

# Smaller changes of the offset are ignored, because the two clocks are not read at exactly the same time.
STEP_SECONDS_MIN = 0.05


@dataclass
class WallClock:
    # The Unix time from which each offset applies, and the offset: Unix time minus monotonic time.
    offsets: list[tuple[float, float]] = field(default_factory=list)
    # The seconds by which the gateway's clock is ahead of the machine's.
    ahead: int = 0

    def sample(self) -> None:
        before = time.monotonic()
        unix = time.time() + self.ahead
        if time.monotonic() - before < STEP_SECONDS_MIN / 2:
            self.record(unix, before)

    def record(self, unix: float, monotonic: float) -> None:
        offset = unix - monotonic
        if not self.offsets:
            self.offsets.append((-math.inf, offset))
        elif abs(step := offset - self.offsets[-1][1]) >= STEP_SECONDS_MIN:
            # No timestamp lies inside a forward jump, so the middle of the jump separates the two offsets.
            self.offsets.append((unix - max(step, 0) / 2, offset))

    def to_monotonic(self, unix: float) -> float:
        return unix - next(offset for since, offset in reversed(self.offsets) if since <= unix)
