"""The `symptom` of an entry of `accept`: `*` is any part of one word, and `**` any words.

A proposed pattern has these signs only for times and places, and for text that has differed between
the repetitions of a run. All other numbers stay, because they may be the wrong result.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import SequenceMatcher
from functools import reduce
from typing import Final

from conclave.cluster.model.point import ANY, segment_fits
from conclave.tools.terminal.view.table import printable

ANY_WORDS: Final = "**"
TIMES: Final = re.compile(
    r"\d{4}[-/]\d\d[-/]\d\dT?|\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[-+]\d\d:?\d\d)?"
    r"|(?<![\w.])\d+(?:\.\d+)?(?= ?m?s\b)"
)
PLACES: Final = re.compile(r"(\.\w+:)\d+(?::\d+)?|(Node\.js )v[\d.]+")
"""Line numbers, ports, and the version that ends each error of Node.js."""


def fits(symptom: str, pattern: str) -> bool:
    """Whether the text of a symptom matches a pattern."""
    words = symptom.split()
    ends = {0}  # the numbers of words that the parts so far can match
    for part in pattern.split():
        if part == ANY_WORDS and ends:
            ends = set(range(min(ends), len(words) + 1))
        else:
            ends = {it + 1 for it in ends if it < len(words) and segment_fits(words[it], part)}
    return len(words) in ends


def pattern_of(symptoms: Iterable[str]) -> str:
    """Return a pattern for the repetitions of one run."""
    words = reduce(_common_words, map(_words, symptoms))
    return " ".join(words)


def pattern_like(symptom: str, learned: str) -> str:
    """Return a pattern for a run that was not repeated, with the help of a similar run's."""
    if fits(symptom, learned):
        return learned
    own, known = _words(symptom), learned.split()
    if len(own) == len(known):
        own = [it if segment_fits(word, it) else word for word, it in zip(own, known, strict=True)]
    return " ".join(own)


def _words(symptom: str) -> list[str]:
    text = PLACES.sub(rf"\1\2{ANY}", TIMES.sub(ANY, symptom))
    return [it if printable(it) == it else ANY for it in re.sub(r"\*+", ANY, text).split()]


def _common_words(first: list[str], second: list[str]) -> list[str]:
    if len(first) == len(second):
        return list(map(_common_word, first, second))
    words = list[str]()
    for _, begin, end, other_begin, other_end in SequenceMatcher(None, first, second).get_opcodes():
        if end - begin == other_end - other_begin:
            words += map(_common_word, first[begin:end], second[other_begin:other_end])
        else:
            words.append(ANY_WORDS)
    return words


def _common_word(first: str, second: str) -> str:
    if segment_fits(second, first):
        return first
    own, other = (re.split(r"([\w*]+)", each) for each in (first, second))
    if own[::2] != other[::2]:  # the punctuation differs
        return ANY
    return "".join(a if a == b else ANY for a, b in zip(own, other, strict=True))
