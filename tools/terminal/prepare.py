"""The first code of conclave's programs.

Python's own handler would print a traceback if Ctrl-C came while a program loads. So `prepare`
installs another one first. Each program replaces it as soon as it has loaded.
"""

import sys

from conclave.start import user_folders

INTERRUPTED = 130
"""128 + SIGINT, as shells report it."""


def prepare() -> None:
    """Search PYTHONPATH last, replace closed streams, receive all signals, and end by Ctrl-C.

    A handler ends the process, because the first process of a container ignores signals without
    one. Signals that the caller has blocked would not arrive at all.
    """
    folders = user_folders()
    sys.path = [*(path for path in sys.path if path not in folders), *folders]

    import os  # a user's own signal.py must not be found
    import signal

    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    signal.signal(signal.SIGINT, lambda *_: os._exit(INTERRUPTED))

    from conclave.tools.terminal.streams import complete

    complete()  # before the first file or socket is opened
