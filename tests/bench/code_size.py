"""Reports the size of each program's machine code beside a checked-in baseline.

Compile time follows the amount of code that the compiler emits, and unlike time, that amount does not depend on the
machine's load. The programs are the unoptimized ones that the tests use.
"""

import argparse
import json
import subprocess
from pathlib import Path

BASELINE = Path(__file__).with_name("code_size_baseline.json")
PROGRAMS = ("gatewayd", "gateway", "tokligence-marketplace")
NOTABLE_INCREASE = 0.05


def machine_code_bytes(program: Path) -> int:
    sections = subprocess.run(["size", "-A", program], capture_output=True, text=True, check=True).stdout
    return next(int(line.split()[1]) for line in sections.splitlines() if line.startswith(".text "))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="directory with the debug programs")
    parser.add_argument("--record", action="store_true", help="save the sizes as the baseline")
    args = parser.parse_args()
    sizes = {name: machine_code_bytes(args.bin / name) for name in PROGRAMS}
    if args.record:
        BASELINE.write_text(json.dumps(sizes, indent=2) + "\n")
    baseline = json.loads(BASELINE.read_text())
    for name, size in sizes.items():
        change = size / baseline[name] - 1
        advice = "  GREW: see the rules for short builds in docs/decisions.md, or run `make code-size ARGS=--record`" if change > NOTABLE_INCREASE else ""
        print(f"{name:24} {size / 1e6:6.1f} MB  baseline {baseline[name] / 1e6:6.1f} MB {change:+7.1%}{advice}")


if __name__ == "__main__":
    main()
