"""Compares the made-up texts within masked values.

A URL or a configuration file with a random password is masked as a whole. It still has to contain
the text that a search has given a field.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from conclave.cluster.model.trace import CUT
from conclave.tools.explore.objects.children import Place
from conclave.tools.explore.objects.fields import path_to
from conclave.tools.explore.objects.kinds import SECRET
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import MARKED
from conclave.tools.scenario.secret.hiding import Secrets
from conclave.tools.scenario.secret.keys import is_password

MADE_UP_END: Final = re.compile(rf"-?{MARKED.pattern}\Z")


def made_up_parts(value: str) -> str | None:
    """Return a masked value as `"…test-owner-1…"`; None = it has no such part."""
    parts = sorted(set(MARKED.findall(value)))
    return f'"{CUT}{CUT.join(parts)}{CUT}"' if parts else None


def without_made_up(secrets: Secrets) -> Secrets:
    """A made-up text is not a secret, even if a Secret has got it. A printed command needs it."""
    values = (
        (key, it if is_password(key, it) else MADE_UP_END.sub("", it)) for key, it in secrets.values
    )
    return replace(secrets, values=frozenset(values))


def is_partial(value: str | None) -> bool:
    """Whether a value is from `made_up_parts`."""
    return value is not None and value.startswith(f'"{CUT}')


def secret_values(
    snapshot: Snapshot, title_of: Callable[[Stored], str]
) -> Iterator[tuple[Place, str]]:
    """Yield the values of all Secrets. The children have only their digests."""
    for secret in (each for each in snapshot.present if each.kind == SECRET):
        for key, value in (secret.document.get("data") or {}).items():
            yield (title_of(secret), path_to("data", key)), b64decode(value or "").decode("latin-1")
