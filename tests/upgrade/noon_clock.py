"""Sets a process's wall clock to the next noon UTC, with the clock shim of the integration tests."""

import struct
import time
from pathlib import Path

from deployment import Deployment

SHIM = Path(__file__).resolve().parents[1] / "support/shim/wall.c"
DAY_SECONDS = 24 * 60 * 60


def environment(deployment: Deployment) -> list[str]:
    """Compiles the shim, and returns the NAME=VALUE pairs that load it."""
    library, offset = deployment.folder / "wall.so", deployment.folder / "wall-offset"
    deployment.run("cc", "-shared", "-fPIC", "-O1", "-o", library, SHIM, "-ldl")
    seconds_until_noon = (DAY_SECONDS // 2 - int(time.time())) % DAY_SECONDS
    offset.write_bytes(struct.pack("=q", seconds_until_noon))
    return [f"LD_PRELOAD={library}", f"WALL_AHEAD={offset}"]
