"""Gives a gateway one core, or a share of it, so that the clients and the provider are not the bottleneck."""

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

from programs import MeasurementError

CORES = sorted(os.sched_getaffinity(0))
GATEWAY_CORES, LOAD_CORES = CORES[:1], CORES[1:]
CGROUPS = Path("/sys/fs/cgroup")
# The default period of 100 ms would itself delay chunks by most of their allowed delay.
PERIOD_US = 10_000


@contextlib.contextmanager
def pinned(cores: list[int]) -> Iterator[None]:
    """Restricts the programs that start in this block to `cores`."""
    if not LOAD_CORES:
        raise MeasurementError("This scenario needs two cores.")
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


@contextlib.contextmanager
def limited(pid: int, share: float) -> Iterator[None]:
    """Limits a process to `share` of a core with a cgroup, as a container runtime does."""
    quota_us = int(share * PERIOD_US)
    if (CGROUPS / "cgroup.controllers").exists():
        parent, settings = CGROUPS, {"cpu.max": f"{quota_us} {PERIOD_US}"}
    else:
        parent, settings = CGROUPS / "cpu", {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(quota_us)}
    group = parent / f"tokligence-bench-{pid}"
    with contextlib.ExitStack() as stack:
        try:
            group.mkdir()
            stack.callback(group.rmdir)
            for name, value in {**settings, "cgroup.procs": str(pid)}.items():
                (group / name).write_text(value)
        except OSError as error:
            raise MeasurementError(f"Cannot limit the CPU share: {error}. Run as root.") from error
        try:
            yield
        finally:
            with contextlib.suppress(ProcessLookupError):
                (parent / "cgroup.procs").write_text(str(pid))


class IdleTime:
    """Records how long the gateway's core and the other cores have been idle."""

    def __init__(self) -> None:
        self.samples: list[tuple[float, list[float]]] = []

    def sample(self) -> None:
        """Source: proc_stat(5)."""
        rows = {name: values for name, *values in map(str.split, Path("/proc/stat").read_text().splitlines())}
        idle = {core: sum(map(int, rows[f"cpu{core}"][3:5])) / os.sysconf("SC_CLK_TCK") for core in CORES}
        totals = [sum(idle[core] for core in cores) for cores in (GATEWAY_CORES, LOAD_CORES)]
        self.samples.append((time.monotonic(), totals))

    def lowest_share(self, without_last_seconds: float) -> float:
        """Returns the least idle time over twenty samples, as a share of one core."""
        until = self.samples[-1][0] - without_last_seconds if self.samples else 0
        shares = [
            (after - before) / (end - start)
            for (start, first), (end, last) in zip(self.samples, self.samples[20:])
            for before, after in zip(first, last)
            if end <= until
        ]
        return min(shares, default=1)
