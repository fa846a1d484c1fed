"""Transcripts of a real etcd, kept in a file, so that tests compare with it where it is missing.

    make differential-record ETCD=PATH

writes the file again. That is needed after a change of the generator, and for a new etcd.
"""

from __future__ import annotations

import json
import lzma
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.differential.campaign import LENGTH
from tests.differential.episode import Transcript, asked, run
from tests.differential.generator import Generator
from tests.differential.side import Answer, Side
from tests.differential.step import Ask, Step
from tests.support.api_client import Failed
from tests.support.etcd_messages import CALLS

FILE = Path(__file__).with_name("etcd-answers.json.xz")
SEEDS = range(1, 81)


def record(side: Side) -> str:
    """Write the file, and return a line about it."""
    episodes = {}
    for seed in SEEDS:
        steps = Generator(seed).steps(LENGTH)
        transcript = run(side, steps)
        assert transcript == run(side, steps), f"seed {seed}: etcd answers in two ways"
        episodes[seed] = {
            "requests": _checksum(steps),
            "answers": [_stored(answer) for answer in transcript.answers],
            "stories": transcript.stories,
        }
    document = {"version": side.version, "episodes": episodes}
    FILE.write_bytes(lzma.compress(json.dumps(document, indent=0).encode()))
    return f"{len(SEEDS)} episodes of etcd {side.version}: {FILE.stat().st_size} bytes"


def recorded(seeds: range) -> Iterator[tuple[int, list[Step], Transcript]]:
    """Yield each seed with its steps and etcd's transcript."""
    document = json.loads(lzma.decompress(FILE.read_bytes()))
    for seed in seeds:
        steps, episode = Generator(seed).steps(LENGTH), document["episodes"][str(seed)]
        assert episode["requests"] == _checksum(steps), (
            f"seed {seed} draws other requests now: run `make differential-record ETCD=PATH`"
        )
        answers = list(map(_loaded, asked(steps), episode["answers"]))
        yield seed, steps, Transcript(document["version"], answers, episode["stories"])


def _checksum(steps: Sequence[Step]) -> int:
    return zlib.crc32(b"".join(step.request.SerializeToString() for step in steps))


def _stored(answer: Answer) -> Any:
    if isinstance(answer, Failed):
        return [answer.code, answer.text]
    return answer.SerializeToString().hex()


def _loaded(step: Ask, stored: Any) -> Answer:
    if isinstance(stored, list):
        return Failed(*stored)
    return CALLS[type(step.request)][1].FromString(bytes.fromhex(stored))
