"""A child process that starts a new member with a copy of a donor, and reports when it may serve.

python -m tests.store.crash.copying_child DIRECTORY DONOR REPORTS
"""

import os
import sys
from pathlib import Path

from tests.store.crash.child import note_marks
from tests.support.store_parts import close_whole, open_copy

if __name__ == "__main__":
    directory, donor, reports = map(Path, sys.argv[1:])
    descriptor = os.open(reports, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    note_marks(reports.parent, descriptor)
    store, outcome = open_copy(directory, donor)
    assert outcome == ["used"], outcome
    os.write(descriptor, b'{"ack": 1}\n')
    close_whole(store)
