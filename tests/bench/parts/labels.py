"""The text that tables and plots show for the rows of a comparison."""

from typing import Final

LABELS: Final = {
    "first cluster of a program": "first cluster in a process, start",
    "further cluster, start": "subsequent cluster, start",
    "further cluster, end": "subsequent cluster, stop",
    "idle cluster, share of a core": "idle cluster, CPU",
    "event at the last member, after the answer": "response to event at the last member",
    "filled in": "time to fill",
}
"""Title → its text in tables and plots. Titles stay fixed, because they identify saved results."""


def label_of(title: str) -> str:
    """Return the text that is shown for a row."""
    return LABELS.get(title, title).replace(", processor", ", CPU")
