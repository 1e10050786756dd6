"""Regenerates the tables for documents.jsonl in docs/guardrails/accuracy.md.

Usage: documents.py FINDINGS NAMES, the programs `crates/core/firewall/examples/findings.rs` and `tokligence-names`.
"""

import importlib.util
import json
import re
import sys
import time

import finders
from table import HERE, PAGE, count, percent

PIECES = [json.loads(line) for line in (HERE / "documents.jsonl").read_text(encoding="utf-8").splitlines()]
TEXTS = [piece["text"] for piece in PIECES]
THOUSANDS = sum(map(len, TEXTS)) / 1_000
OF_NAMES = {"person": "people", "location": "places", "address": "addresses", "birth_date": "birth dates", "document_number": "document numbers"}
OF_RULES = {"email": "email addresses", "phone": "phone numbers", "iban": "IBANs", "card": "cards", "ip_address": "IP addresses"}
KEYS = {"api_key", "private_key"}
OF_MODEL = {"person", "location"}
FORMS = {"letter": "letters", "lab": "lab reports", "statement": "statements", "ticket": "tickets", "log": "logs", "code": "code"}
LANGUAGES = {
    "en": "English", "code": "code and logs", "de": "German", "fr": "French", "es": "Spanish", "it": "Italian", "nl": "Dutch", "pl": "Polish",
    "pt": "Portuguese", "sv": "Swedish", "ja": "Japanese", "zh": "Chinese",
}  # fmt: skip
SMALL, LARGE, MANY_LANGUAGES = "dslim/distilbert-NER", "dslim/bert-base-NER", "xx_ent_wiki_sm"
BESIDE = ["Values", "Precision", "Recall", "Presidio precision", "Presidio recall"]


def count_names(pieces, findings, kinds):
    """As `count`. A value is hidden by findings of any of these five kinds together, and a finding is right on any of them."""
    counts = [0, 0, 0, 0]
    for piece, found in zip(pieces, findings):
        labels = [label for label in piece["labels"] if label["rule"] in OF_NAMES]
        hidden = {at for one in found for at in range(one["start"], one["end"])}
        for label in (label for label in labels if label["rule"] in kinds):
            counts[0] += 1
            counts[1] += all(at in hidden for at in range(label["start"], label["end"]) if piece["text"][at].isalnum())
        for one in (one for one in found if one["rule"] in kinds):
            counts[2] += 1
            counts[3] += any(label["start"] < one["end"] and one["start"] < label["end"] for label in labels)
    return counts


def shares(counted, findings, kinds, is_it=lambda _: True):
    """How many values there are in some pieces, the precision and the recall."""
    pieces, findings = zip(*((piece, found) for piece, found in zip(PIECES, findings) if is_it(piece)))
    values, found, reported, right = counted(pieces, findings, kinds)
    return [values, percent(right, reported), percent(found, values)]


def beside(name, counted, both, *which):
    return [name, *shares(counted, both[0], *which), *shares(counted, both[1], *which)[1:]]


def letters(*languages):
    """6,000 characters of letters and tickets as one text."""
    own = [piece["text"] for piece in PIECES if piece["language"] in languages and piece["form"] in ("letter", "ticket")]
    text = "\n\n".join(own)[:6_000]
    assert len(text) == 6_000
    return text


def timed(find):
    """How long 6,000 characters take, in English and in German and French, by the clock and of the processor."""
    cells = []
    for text in (letters("en"), letters("de", "fr")):
        began = time.monotonic()
        _, used = find([text])
        cells.append(f"{time.monotonic() - began:.2f} s ({used:.2f})")
    return cells


def of_model(name, measured, times):
    found, used = measured
    english, others = (shares(count_names, found, OF_MODEL, lambda one: (one["language"] in ("en", "code")) == it) for it in (True, False))
    return [name, " / ".join(english[1:]), " / ".join(others[1:]), f"{1_000 * used / THOUSANDS:.0f} ms", *times]


def models(program):
    """The rows of all models, and the findings of the default one here and in Presidio."""
    rows, found = [], {}
    for model, precision in ((SMALL, "int8"), (SMALL, "float32"), (LARGE, "int8")):
        start = (program, "--model", model, "--precision", precision)
        with finders.names(*start) as served:
            times = timed(lambda texts: finders.ask_names(served, texts))
        with finders.names(*start) as served:
            found[model, precision] = finders.ask_names(served, TEXTS)
        rows.append(of_model(f"`{model}`, {precision}", found[model, precision], times))
    for model in (SMALL, MANY_LANGUAGES):
        if model == MANY_LANGUAGES and not importlib.util.find_spec(model):
            rows.append([f"Presidio with `{model}`", "not installed", "-", "-", "-", "-"])
            continue
        find = finders.presidio_with(model)
        found[model] = find(TEXTS)
        rows.append(of_model(f"Presidio with `{model}`", found[model], timed(find)))
    return rows, found[SMALL, "int8"][0], found[SMALL][0]


def tables(findings, program):
    (ours, our_time), (theirs, their_time) = finders.built_in(findings, TEXTS), finders.presidio_patterns()(TEXTS)
    rules = (ours, theirs)
    kinds = {one["rule"] for own in (*ours, *(piece["labels"] for piece in PIECES)) for one in own} - OF_NAMES.keys()
    shared = kinds & set(finders.presidio_findings.KINDS.values())
    groups = {"all rules": kinds, "rules shared with Presidio": shared} | {name: {kind} for kind, name in OF_RULES.items()}
    groups |= {"national IDs": kinds - OF_RULES.keys() - KEYS - {"prompt_injection"}, "keys and passwords": KEYS}
    yield ["Built-in rules", *BESIDE], [beside(name, count, rules, kinds) for name, kinds in groups.items()]
    yield ["Scanner", "CPU time per 1,000 characters"], [
        ["all built-in rules", f"{1_000 * our_time / THOUSANDS:.3f} ms"],
        ["Presidio's patterns", f"{1_000 * their_time / THOUSANDS:.0f} ms"],
    ]
    rows, ours, theirs = models(program)
    names = (ours, [one + two for one, two in zip(theirs, finders.presidio_forms()(TEXTS)[0])])
    yield ["Entity type", *BESIDE], [beside(name, count_names, names, {kind}) for kind, name in OF_NAMES.items()]
    yield ["Language", *BESIDE], [
        beside(name, count_names, names, OF_MODEL, lambda piece: piece["language"] == language) for language, name in LANGUAGES.items()
    ]
    yield [
        "Model", "English and code (precision / recall)", "Other languages (precision / recall)",
        "CPU time per 1,000 characters", "English text", "German and French text",
    ], rows
    rows = []
    for form, name in FORMS.items():
        is_it = lambda piece: piece["form"] == form  # noqa: E731
        both = (*shares(count, rules[0], kinds, is_it), *shares(count_names, names[0], OF_NAMES, is_it))
        rows.append([name, sum(map(is_it, PIECES)), *both])
    yield [
        "Document type", "Passages", "Values for built-in rules", "Precision", "Recall",
        "Values for `tokligence-names`", "Precision", "Recall",
    ], rows


def main():
    made = list(tables(*sys.argv[1:3]))
    page = PAGE.read_text(encoding="utf-8")
    for head, rows in made:
        lines = ["| " + " | ".join(map(str, row)) + " |\n" for row in (head, *rows)]
        table = lines[0] + "|---" * len(head) + "|\n" + "".join(lines[1:])
        page, found = re.subn(rf"^\| {re.escape(head[0])} \|.*?\n(?=\n|\Z)", lambda _: table, page, flags=re.DOTALL | re.MULTILINE)
        assert found == 1, f"the page has no table of {head[0]}"
    PAGE.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    main()
