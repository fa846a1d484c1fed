"""The default time limits of commands whose work grows with the data."""

from typing import Final

IDLE_MS: Final = {
    **dict.fromkeys(("up", "add", "promote", "remove", "replace"), 30_000),
    **dict.fromkeys(("compact", "defrag"), 120_000),
}
"""Command → the time without progress after which it fails."""
