"""What the gateway's work costs as it grows: processor time at 10 and 100 times the size, as ratios to the smallest, and the most
memory that the process had. Fails when a line grows faster than its work."""
import argparse
import pathlib
import sys
import tempfile
import time
from collections.abc import Iterator

import bodies
import catalogue
import tables
import waiting
from node import Programs
from point import Axis, Point

AXES: list[Axis] = [*bodies.AXES, *waiting.AXES, *catalogue.AXES, *tables.AXES]

# Between two sizes a line may cost this many times what its work grew by: machines are noisy, and caches end somewhere.
SLACK = 2.0


def is_right(axis: Axis, points: list[Point]) -> bool:
    """Whether no step grows faster than its work."""
    def fits(before: Point, after: Point) -> bool:
        work = after.size / before.size if axis.grows else 1.0
        return after.cost <= SLACK * max(work, 1.0) * before.cost + axis.floor
    return all(fits(before, after) for before, after in zip(points, points[1:]))


def short(number: float) -> str:
    """A number with three digits at the most that say something."""
    return f"{number:,.0f}" if number >= 10 else f"{number:.1f}"


def measured(axis: Axis, programs: Programs, small: bool) -> Iterator[Point]:
    """The points of an axis, each said as soon as it is there."""
    sizes = axis.sizes[:-1] if small and len(axis.sizes) > 2 else axis.sizes
    with tempfile.TemporaryDirectory(prefix="growth-") as folder:
        for point in axis.measure(programs, pathlib.Path(folder), sizes):
            print(f"  {axis.name}: {point.size:,}: {point.cost * 1e3:,.3f} ms", file=sys.stderr)
            yield point


def main() -> int:
    """Measures, prints the table, and says whether all of it is right."""
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--bin", required=True, type=pathlib.Path, help="the folder of the programs")
    options.add_argument("--small", action="store_true", help="leaves the largest sizes out")
    options.add_argument("only", nargs="*", help="axes that are measured, by a part of their names")
    given = options.parse_args()
    programs, wrong, began = given.bin.resolve(), [], time.monotonic()
    print("| axis | sizes | processor time, as ratios | most memory, MB |\n|---|---|---|---|")
    for axis in AXES:
        if given.only and not any(part in axis.name for part in given.only):
            continue
        points = list(measured(axis, programs, given.small))
        ratios = " : ".join(short(point.cost / points[0].cost) for point in points)
        sizes = ", ".join(f"{point.size:,}" for point in points)
        memory = ", ".join(short(point.memory_mb) for point in points)
        is_wrong = not is_right(axis, points)
        wrong += [axis.name] * is_wrong
        print(f"| {axis.name} | {sizes} | {ratios}{' **grows faster than its work**' if is_wrong else ''} | {memory} |", flush=True)
    print(f"{time.monotonic() - began:,.0f} s", file=sys.stderr)
    if wrong:
        print(f"grows faster than its work: {', '.join(wrong)}", file=sys.stderr)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
