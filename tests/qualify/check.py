"""What a check is.

A check yields one value for each piece of evidence that it examines: `OK`, or a description of the violation. Its
corruptions damage the evidence in ways that the check must detect.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from evidence import Evidence

OK = ""
Results = Iterator[str]


class NotChecked(Exception):
    """The run was too short for a check."""


@dataclass
class Check:
    claim: str
    run: Callable[[Evidence], Results]
    corruptions: tuple[Callable[[Evidence], None], ...]


def equal(subject: str, actual: object, expected: object) -> str:
    return OK if actual == expected else f"{subject}: {actual}, expected {expected}"
