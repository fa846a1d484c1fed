"""Starts the program `conclave`. Its modules load after `prepare`."""

import atexit
import gc
import os
import sys

from conclave.tools.terminal.prepare import INTERRUPTED, prepare

LAUNCHING = frozenset({"up", "run"})
"""Commands that usually start a cluster."""


def main() -> None:
    prepare()
    # Options such as `-c NAME` may precede the command. If `up` or `run` is no command here, the
    # fork server ends unused.
    if LAUNCHING.intersection(sys.argv[1:4]) and not {"-h", "--help"}.intersection(sys.argv):
        from conclave.cluster.client.fork_server import preload

        preload()  # it loads while this process reads its options
    gc.disable()  # imports create many objects and no garbage
    from conclave.tools.cli.quick.line import quick_command
    from conclave.tools.terminal.signals import leave_signals, take_signals

    # Saves 15 ms: the garbage collection at the end would visit every object and free nothing.
    atexit.register(gc.freeze)
    try:
        if (command := quick_command(sys.argv[1:])) is not None:
            take_signals()
            if (code := command.run()) is not None:
                # Python's shutdown would add a tenth to the time. The output is flushed.
                os._exit(code)
        from conclave.tools.cli.program import conclave

        gc.enable()
        take_signals()
        conclave.main()
    except KeyboardInterrupt:  # while an error was reported
        sys.exit(INTERRUPTED)
    finally:
        leave_signals()


if __name__ == "__main__":
    main()
