"""Guesses what an error in a controller's log means."""

from __future__ import annotations

import re
from typing import Final

CONFLICT: Final = re.compile(r"the object has been modified|Operation cannot be fulfilled")
"""Each controller has conflicts, and its next attempt succeeds."""
STALE_CACHE: Final = re.compile(r"(?i)already exists|not ?found")
"""A cache that lags causes these, so they count only if they repeat."""
SERIOUS_ERROR: Final = re.compile(
    r"(?i)Reconciler error|dial tcp|connection (refused|reset)|no such host|unreachable|timed? ?out"
)
"""Some operators log a warning as an error each time. These words count even if all is ready."""
HANDLER: Final = re.compile(r"(\[\S+\] Handler '.+?') (failed|succeeded)")
"""kopf logs this for an object. It records a failure in that object, and retries after 60 s."""
NETWORK: Final = re.compile(
    r"(?i)\bdial\b|conn(?:ect|refused)|no such host|reach|timed? ?out|deadline exceeded|\bexec\b"
)
NAME: Final = re.compile(r"""(["'])[\w.-]+\1|\w+(?:[-/]\w+)+""")
"""A quoted word, or words with hyphens or slashes between them."""


def is_of_network(message: str) -> bool:
    """Whether an error may only show that the application is fake. Names in it do not count."""
    return bool(NETWORK.search(NAME.sub("", message)))
