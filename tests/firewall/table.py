"""Regenerates the tables for sample.jsonl in docs/guardrails/accuracy.md.

Usage: table.py GATEWAY.json PRESIDIO.json, each a list of findings for each text.
"""

import json
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).parent
PAGE = HERE / "../../docs/guardrails/accuracy.md"
# So many texts at the end were written when the rules were finished.
LATER = 62
# Findings of Presidio with a lower score do not count.
SCORE_MIN = 0.4


def covers(text, finding, label):
    """Whether a finding leaves nothing of a value but signs at its ends. An attack is found by any part of it."""
    within = [finding["start"] <= at < finding["end"] for at in range(label["start"], label["end"]) if text[at].isalnum()]
    return any(within) if label["rule"] == "prompt_injection" else all(within)


def touches(finding, label):
    return finding["rule"] == label["rule"] and label["start"] < finding["end"] and finding["start"] < label["end"]


def count(samples, findings, kinds):
    """Labels, how many of them were found, findings, and how many of them were right."""
    counts = [0, 0, 0, 0]
    for sample, found in zip(samples, findings):
        labels = [label for label in sample["labels"] if label["rule"] in kinds]
        found = [finding for finding in found if finding["rule"] in kinds]
        counts[0] += len(labels)
        counts[1] += sum(any(touches(one, label) and covers(sample["text"], one, label) for one in found) for label in labels)
        counts[2] += len(found)
        counts[3] += sum(any(touches(one, label) for label in labels) for one in found)
    return counts


def percent(part, whole):
    return f"{100 * part // whole}%" if whole else "-"


def row(name, ours, theirs):
    cells = [name, ours[0], percent(ours[3], ours[2]), percent(ours[1], ours[0])]
    cells += [percent(theirs[3], theirs[2]), percent(theirs[1], theirs[0])] if theirs[2] else ["-", "-"]
    return "| " + " | ".join(map(str, cells)) + " |"


def main():
    samples = [json.loads(line) for line in (HERE / "sample.jsonl").read_text(encoding="utf-8").splitlines()]
    ours, theirs = (json.loads(pathlib.Path(path).read_text()) for path in sys.argv[1:3])
    theirs = [[one for one in found if one["score"] >= SCORE_MIN] for found in theirs]
    kinds = sorted({label["rule"] for sample in samples for label in sample["labels"]})
    shared = {kind for kind in kinds if count(samples, theirs, {kind})[2]}
    head = "| {} | Values | Precision | Recall | Presidio precision | Presidio recall |\n|---|---|---|---|---|---|\n"
    rules = [row(f"`{kind}`", count(samples, ours, {kind}), count(samples, theirs, {kind})) for kind in kinds]
    none = [0, 0, 0, 0]
    sums = [
        row("all rules, all texts", count(samples, ours, kinds), none),
        row("all rules, held-out texts", count(samples[-LATER:], ours[-LATER:], kinds), none),
        row("rules shared with Presidio", count(samples, ours, shared), count(samples, theirs, shared)),
        row("rules shared with Presidio, held-out texts", count(samples[-LATER:], ours[-LATER:], shared), count(samples[-LATER:], theirs[-LATER:], shared)),
    ]
    page = PAGE.read_text(encoding="utf-8")
    for name, rows in [("Rule set", sums), ("Rule name", rules)]:
        table = head.format(name) + "\n".join(rows) + "\n"
        page, found = re.subn(rf"\| {name} \| Values .*?\n(?=\n|\Z)", lambda _: table, page, flags=re.DOTALL)
        assert found == 1, f"the page has no table of {name}"
    PAGE.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    main()
