"""The words that the supervisor sends to the recorder. It imports nothing else of the recorder."""

from __future__ import annotations

from typing import Final

SAVE: Final = b"s"
"""Save the changes now."""
SAVE_TIMES: Final = b"t"
"""Also save that there were none until now, so that the present time can be restored."""
