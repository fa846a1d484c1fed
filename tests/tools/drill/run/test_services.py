"""Log lines of services around a failure."""

import pytest

from conclave.tools.drill.run.service_log import LINE_MAX, lines_around

LOG = b"".join(b"line %d\n" % number for number in range(100))


@pytest.mark.parametrize(
    ("log", "offset", "first", "last"),
    [
        (LOG, LOG.index(b"line 50"), "line 44", "line 55"),
        (LOG, LOG.index(b"50"), "line 44", "line 55"),  # within a line
        (LOG, 0, "line 0", "line 5"),
        (LOG, 1 << 30, "line 94", "line 99"),  # the log was begun again
        (b"x" * (1 << 20), 1 << 19, "x" * LINE_MAX, "x" * LINE_MAX),
    ],
)
def test_lines_around_a_place(tmp_path, log, offset, first, last):
    (tmp_path / "log").write_bytes(log)

    lines = lines_around(tmp_path / "log", offset)

    assert (lines[0], lines[-1]) == (first, last)


def test_missing_log_has_no_lines(tmp_path):
    assert lines_around(tmp_path / "log", 5) == ()
