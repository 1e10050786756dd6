"""Advances a process's wall clock to an hour of the day in UTC, with the clock shim of the integration tests."""

import struct
import time
from pathlib import Path

from deployment import Deployment

SHIM = Path(__file__).resolve().parents[1] / "support/shim/wall.c"
DAY_SECONDS = 24 * 60 * 60


def environment(deployment: Deployment, hour: int) -> list[str]:
    """Compiles the shim, and returns the NAME=VALUE pairs that load it."""
    library, offset = deployment.folder / "wall.so", deployment.folder / "wall-offset"
    deployment.run("cc", "-shared", "-fPIC", "-O1", "-o", library, SHIM, "-ldl")
    seconds_ahead = (hour * 60 * 60 - int(time.time())) % DAY_SECONDS
    offset.write_bytes(struct.pack("=q", seconds_ahead))
    return [f"LD_PRELOAD={library}", f"WALL_AHEAD={offset}"]
