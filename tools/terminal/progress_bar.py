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
from datetime import timedelta
from math import inf
from typing import TYPE_CHECKING

from conclave.progress import Step, also_listening, throttled
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from rich.progress import Progress, Task, TaskID

FIXED_COLUMNS = 48
"""The width of all but the text, so that a long text does not displace the times."""
SPEED_WINDOW_S = 3_600.0
"""The time left follows from the steps in this time. One step may take minutes."""


class ProgressBar:
    """A progress bar for the time of a `with` block.

    Args:
        shown: False = draw nothing.
        after_s: draw the bar only after this time.
        most_s: the work ends after about this time, even if steps are left.
    """

    _lifts_stdout = True
    """Whether text for stdout is printed above the bar, and so on stderr."""

    def __init__(
        self, text: str, *, shown: bool, after_s: float = 0.0, most_s: float = inf
    ) -> None:
        self._text = printable(text)
        self._total: int | None = None
        self._done = 0
        self._shown = shown
        self._after_s = after_s
        self._most_s = most_s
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
            ProgressColumn,
            SpinnerColumn,
            TextColumn,
            TimeElapsedColumn,
        )
        from rich.table import Column
        from rich.text import Text

        most_s = self._most_s

        class TimeLeftColumn(ProgressColumn):
            def render(self, task: Task) -> Text:
                return Text(time_left(task, most_s), style="progress.remaining")

        with self._lock:
            if not self._shown:
                return  # the work has ended
            console = Console(stderr=True)
            text = Column(max_width=max(console.width - FIXED_COLUMNS, 10), no_wrap=True)
            progress = Progress(
                SpinnerColumn(),
                TextColumn("{task.description}", markup=False, table_column=text),
                BarColumn(bar_width=16),
                TextColumn("{task.fields[count]}"),
                TimeElapsedColumn(),
                TimeLeftColumn(),
                speed_estimate_period=SPEED_WINDOW_S,
                console=console,
                transient=True,
                redirect_stdout=self._lifts_stdout,
                refresh_per_second=5,
            )
            task = progress.add_task(
                self._text, total=self._total, completed=self._done, count=self._count()
            )
            progress.start()
            self._line = progress, task


class WorkBar(ProgressBar):
    """A bar that shows the reports of `conclave.progress`, once its block has taken a second."""

    _lifts_stdout = False

    def __init__(self, text: str, *, shown: bool) -> None:
        super().__init__(text, shown=shown, after_s=1.0)
        self._listening = also_listening(throttled(self._show))

    def __enter__(self) -> ProgressBar:
        self._listening.__enter__()
        return super().__enter__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self._listening.__exit__(None, None, None)

    def _show(self, step: Step) -> None:
        # The total is an estimate, and `rich` stops the clock of a task that reaches it.
        done, total = (min(step.done, step.total - 1), step.total) if step.total else (0, None)
        with self._lock:
            if self._line is not None and (step.activity != self._text or done < self._done):
                # A new task, because `rich` keeps the total and the speed of the old one.
                progress, old = self._line
                text = printable(step.activity)
                new = progress.add_task(text, total=total, completed=done, visible=False, count="")
                progress.tasks[1].start_time = progress.tasks[0].start_time
                progress.remove_task(old)
                progress.update(new, visible=True)
                self._line = progress, new
        self.move(done, total, step.activity)

    def _count(self) -> str:
        return f"{100 * self._done // self._total}%" if self._total else ""


def time_left(task: Task, most_s: float) -> str:
    """Return the time that the work still takes; "" = it is not known yet."""
    if task.time_remaining is None:
        return ""
    left_s = max(0.0, min(task.time_remaining, most_s - (task.elapsed or 0.0)))
    return f"{timedelta(seconds=round(left_s))} left"
