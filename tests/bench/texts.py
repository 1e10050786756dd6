"""Generates the prose and source code of benchmark prompts. A seed always gives the same text."""

import random
import re
from collections.abc import Sequence

VOCABULARY = """
the a of to and is in that for it with as if not or by on each from are this when an be which at its can only
request value file line result error name key limit time user test state count index item list table field record
server client buffer stream token model cache queue entry node event message header body path option setting default
returns reads writes opens closes checks creates removes changes keeps sends receives starts stops parses formats
first last next previous empty full valid invalid current total small large new old shared local remote pending
before after until while because unless between without during already never always again instead together
configuration authentication serialization deadline reservation transaction dependency directory permission timestamp
handshake checksum backlog snapshot replica tokenizer iterator allocator subscriber dispatcher café naïve
"""
WORDS = VOCABULARY.split()
# Each `_` becomes a name, each `T` a type, each `#` a number, and each `~` a sentence.
CODE_LINES = [
    "",
    "}",
    "    }",
    "/// ~",
    "    // ~",
    "use crate::_::{T, T};",
    "pub fn _(&mut self, _: &T, _: usize) -> Result<T, T> {",
    "    let _ = self._(&_, #)?;",
    "    if _.len() > # && !_.contains(&_) {",
    '        return Err(T::T(format!("~ {_}")));',
    "    for (_, _) in _.iter().enumerate() {",
    "        _.push(T { _, _: Some(_[#]) });",
]


class Texts:
    """A source of text. It uses only `random()`, whose sequence is the same in every version of Python."""

    def __init__(self, seed: int) -> None:
        self.numbers = random.Random(seed)

    def below(self, limit: int) -> int:
        return int(self.numbers.random() * limit)

    def pick(self, choices: Sequence[str]) -> str:
        return choices[self.below(len(choices))]

    def name(self) -> str:
        return "_".join(self.pick(WORDS[30:]) for _ in range(1 + self.below(2)))

    def sentence(self) -> str:
        # Early words are more frequent, as in real prose.
        words = [self.pick(WORDS[: 1 + self.below(len(WORDS))]) for _ in range(6 + self.below(10))]
        return " ".join(words).capitalize() + "."

    def prose(self, length: int) -> str:
        text = ""
        while len(text) < length:
            text += self.sentence() + self.pick([" ", " ", " ", "\n", "\n\n", "\n- "])
        return text[:length]

    def code_line(self) -> str:
        def fill(slot: re.Match[str]) -> str:
            if slot[0] == "T":
                return self.name().title().replace("_", "")
            if slot[0] == "#":
                return str(self.below(1000))
            return self.name() if slot[0] == "_" else self.sentence()

        return re.sub("[_T#~]", fill, self.pick(CODE_LINES))
