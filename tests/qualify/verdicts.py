"""Runs every check on the real evidence, on corrupted copies and on no evidence, and prints the summary table."""

import pickle
from collections import Counter

import check_administration
import check_charges
import check_finance
import check_growth
import check_limits
import check_privacy
import check_reports
import check_service
from check import Check, NotChecked
from evidence import Evidence

MODULES = (
    check_limits,
    check_service,
    check_administration,
    check_privacy,
    check_charges,
    check_reports,
    check_finance,
    check_growth,
)
VIOLATIONS_SHOWN = 8


def evaluate(check: Check, evidence: Evidence) -> tuple[int, list[str]]:
    """Returns the number of examined items, and the violations. A check without evidence fails."""
    results = list(check.run(evidence))
    return len(results), [result for result in results if result] if results else ["there is no evidence"]


def undetected(check: Check, saved: bytes, known: list[str]) -> list[str]:
    """Lists the corruptions that cause no new violation."""
    missed = []
    for corrupt in check.corruptions:
        copy = pickle.loads(saved)
        try:
            corrupt(copy)
        except (StopIteration, LookupError):
            missed.append(f"the evidence has nothing for the corruption {corrupt.__name__}")
            continue
        if not set(evaluate(check, copy)[1]) - set(known):
            missed.append(f"the check did not detect the corruption {corrupt.__name__}")
    return missed


def judge(evidence: Evidence) -> bool:
    faults = ", ".join(f"{count} {kind}" for kind, count in Counter(fault.kind for fault in evidence.faults).items())
    print(
        f"\n{len(evidence.requests):,} client requests and {len(evidence.receipts):,} provider requests. Faults: {faults}"
    )
    for module in (check_limits, check_service, check_finance, check_growth):
        for line in module.describe(evidence):
            print(f"  {line}")

    saved = pickle.dumps(evidence)
    failures = {}
    print(f"\n{'Result':12} {'Examined':>9} {'Violations':>10} {'Corruptions detected':>20}  Check")
    for check in (check for module in MODULES for check in module.CHECKS):
        try:
            count, violations = evaluate(check, evidence)
        except NotChecked as reason:
            print(f"{'NOT CHECKED':12} {'':41}  {check.claim} ({reason})")
            continue
        missed = undetected(check, saved, violations)
        detected = f"{len(check.corruptions) - len(missed)} of {len(check.corruptions)}"
        if not evaluate(check, Evidence(started=evidence.started, ended=evidence.ended))[1]:
            missed.append("the check passes without evidence")
        if violations or missed:
            failures[check.claim] = missed + violations
        result = "FAIL" if violations or missed else "ok"
        print(f"{result:12} {count:9,} {len(violations):10,} {detected:>20}  {check.claim}")
    for claim, messages in failures.items():
        print(f"\nFAIL {claim}", *(message[:1000] for message in messages[:VIOLATIONS_SHOWN]), sep="\n  ")
    return not failures
