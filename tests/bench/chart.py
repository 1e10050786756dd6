"""Draws the results of `make bench-rivals` as an SVG chart, and writes it to standard output."""

import argparse
import html
import json
import math
import sys
from pathlib import Path

from contestants import AGENTGATEWAY, BARE, COUNTING, LITELLM, NGINX, OURS, PORTKEY
from figures import LABELS, format_number
from programs import Json

NAMES = {
    OURS: "Tokligence",
    AGENTGATEWAY: "agentgateway",
    COUNTING: "+ token counting",
    NGINX: "nginx",
    PORTKEY: "Portkey",
    LITELLM: "LiteLLM",
}
PANELS = [
    "mix-http1:cpu_ms",
    "mix-http2:cpu_ms",
    "small:cpu_us",
    "new-agent:cpu_us",
    "stream:cpu_us",
    "agent:cpu_us",
    "keys:cpu_us",
    "translated:cpu_us",
    "fixed-rate:p99_ms",
    "one-connection:p99_ms",
    "idle:memory_mb",
    "small:memory_mb",
]
MARGIN, PANEL_WIDTH, NAME_WIDTH, BAR_WIDTH, ROW_HEIGHT = 20, 410, 122, 160, 20
# The chart has its own background, so it stays readable if the page's theme differs from the system's.
STYLE = """
svg { --paper: #fff; --ink: #1f2328; --muted: #59636e; --ours: #0969da; --rival: #afb8c1 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #161b22; --ink: #e6edf3; --muted: #9198a1; --ours: #4493f8; --rival: #59636e }
}
text { font: 13px system-ui, sans-serif; fill: var(--ink) }
line { stroke: var(--ink) }
.title { font-weight: 600 }
.muted { fill: var(--muted) }
.paper { fill: var(--paper) }
.ours { fill: var(--ours) }
.rival { fill: var(--rival) }
"""


def text(x: float, y: float, content: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}">{html.escape(content)}</text>'


def draw_panel(x: float, y: float, scenario: Json, figure: str) -> tuple[list[str], float]:
    """Returns the elements and the height of one panel. A bar that is too long for the others to be read is cut."""
    gateways = scenario["figures"][figure]
    ratios = {name: gateways[name]["ratios"][BARE] for name in NAMES if name in gateways}
    medians = [ratio["median"] for ratio in ratios.values() if ratio]
    limit = 5 * min(medians, default=1)
    ends = [min(ratio["max"], 1.5 * ratio["median"]) for ratio in ratios.values() if ratio]
    longest = max([end for end in ends if end <= 1.5 * limit], default=0)
    scale = BAR_WIDTH / (1.15 * longest or 1)
    elements = [text(x, y + 13, scenario["title"], "title"), text(x, y + 30, LABELS[figure], "muted")]
    left = x + NAME_WIDTH
    for row, (name, ratio) in enumerate(ratios.items()):
        top = y + 38 + row * ROW_HEIGHT
        elements.append(text(x, top + 12, NAMES[name]))
        if ratio is None:
            elements.append(text(left, top + 12, "no valid result", "muted"))
            continue
        low, width, high = (min(ratio[key] * scale, BAR_WIDTH) for key in ["min", "median", "max"])
        color = "ours" if name == OURS else "rival"
        elements.append(f'<rect x="{left}" y="{top}" width="{width:.1f}" height="14" class="{color}"/>')
        if width == BAR_WIDTH:
            elements.append(f'<path d="M{left + width - 14} {top} h5 l-5 14 h-5z" class="paper"/>')
        else:
            elements.append(f'<line x1="{left + low:.1f}" x2="{left + high:.1f}" y1="{top + 7}" y2="{top + 7}"/>')
        label = f"{format_number(ratio['median'])}× ({format_number(gateways[name]['value']['median'])})"
        if any(result.get("failed") for result in scenario["rounds"][name]):
            label += ", errors"
        elements.append(text(left + high + 6, top + 12, label))
    return elements, 54 + len(ratios) * ROW_HEIGHT


def draw(panels: list[tuple[Json, str]], rounds: int) -> str:
    heading = "Cost as a multiple of a bare proxy, with the measured value in parentheses. Shorter is better."
    note = f"Median of {rounds} rounds, with a line for the range. Each panel has its own scale. Broken bars are cut."
    elements = [text(MARGIN, 30, heading, "title"), text(MARGIN, 48, note, "muted")]
    y = 68.0
    for first in range(0, len(panels), 2):
        row = [draw_panel(MARGIN + n * PANEL_WIDTH, y, *panel) for n, panel in enumerate(panels[first : first + 2])]
        elements += [element for drawn, _ in row for element in drawn]
        y += max(height for _, height in row)
    width, height = 2 * (MARGIN + PANEL_WIDTH), math.ceil(y)
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" viewBox="0 0 {width} {height}" role="img">',
            f"<title>{heading}</title><style>{STYLE}</style>",
            f'<rect width="{width}" height="{height}" rx="8" class="paper"/>',
            *elements,
            "</svg>\n",
        ]
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path, help="the JSON file of a run, e.g. target/rivals.json")
    parser.add_argument("panels", nargs="*", metavar="SCENARIO:FIGURE", help=f"default: {' '.join(PANELS)}")
    args = parser.parse_args()
    report = json.loads(args.results.read_text())
    measured = {f"{one['name']}:{figure}": (one, figure) for one in report["scenarios"] for figure in one["figures"]}
    wanted = args.panels or [panel for panel in PANELS if panel in measured]
    if not wanted or not measured.keys() >= set(wanted):
        parser.error(f"choose from the panels that this run measured: {' '.join(measured)}")
    sys.stdout.write(draw([measured[panel] for panel in wanted], report["options"]["rounds"]))


if __name__ == "__main__":
    main()
