"""A progress bar in the last line of a terminal.

    with ProgressBar("drill leader-kill", shown=sys.stderr.isatty()) as gauge:
        gauge.move(3, 10, "kill leader → n1")

Lines that are printed meanwhile stay above it. The bar is drawn on stderr by `rich`, which is
imported only if the work takes longer than `after_s`.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from conclave.tools.view.table import printable

if TYPE_CHECKING:
    from rich.progress import Progress, TaskID


class ProgressBar:
    """A progress bar for the time of a `with` block.

    Args:
        shown: False = draw nothing.
        after_s: draw the bar only after this time.
    """

    def __init__(self, text: str, *, shown: bool, after_s: float = 0.0) -> None:
        self._text = printable(text)
        self._total: int | None = None
        self._done = 0
        self._shown = shown
        self._after_s = after_s
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None
        self._line: tuple[Progress, TaskID] | None = None

    def __enter__(self) -> ProgressBar:
        """Draw the bar, now or after `after_s`."""
        if self._shown and self._after_s:
            self._timer = threading.Timer(self._after_s, self._draw)
            self._timer.daemon = True
            self._timer.start()
        elif self._shown:
            self._draw()
        return self

    def __exit__(self, *_: object) -> None:
        """Remove the bar."""
        if self._timer is not None:
            self._timer.cancel()
        with self._lock:
            self._shown = False
            if self._line is not None:
                self._line[0].stop()

    def move(self, done: int, total: int | None = None, text: str = "") -> None:
        """Update the bar: steps that are done, their total if known, and a text."""
        with self._lock:
            self._done, self._total, self._text = done, total, printable(text) or self._text
            if self._line is not None:
                progress, task = self._line
                progress.update(
                    task, completed=done, total=total, description=self._text, count=self._count()
                )

    def say(self, text: str) -> None:
        """Change the text."""
        self.move(self._done, self._total, text)

    @contextmanager
    def lifted(self) -> Iterator[None]:
        """Remove the bar for a moment, so that `rich` does not cut long lines that are printed."""
        with self._lock:
            line = self._line
        if line is not None:
            line[0].stop()
        yield
        if line is not None:
            line[0].start()

    def _count(self) -> str:
        return f"{self._done}/{self._total}" if self._total else ""

    def _draw(self) -> None:
        from rich.console import Console
        from rich.progress import (
            BarColumn,
            Progress,
            SpinnerColumn,
            TextColumn,
            TimeElapsedColumn,
            TimeRemainingColumn,
        )

        with self._lock:
            if not self._shown:
                return  # the work has ended
            progress = Progress(
                SpinnerColumn(),
                TextColumn("{task.description}", markup=False),
                BarColumn(bar_width=24),
                TextColumn("{task.fields[count]}"),
                TimeElapsedColumn(),
                TimeRemainingColumn(elapsed_when_finished=True),
                console=Console(stderr=True),
                transient=True,
                refresh_per_second=5,
            )
            task = progress.add_task(
                self._text, total=self._total, completed=self._done, count=self._count()
            )
            progress.start()
            self._line = progress, task
