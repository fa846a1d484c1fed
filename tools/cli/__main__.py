"""Starts the program `conclave`. Its modules load after `prepare`."""

import sys

from conclave.tools.terminal.prepare import prepare

LAUNCHING = frozenset({"up", "run"})
"""Commands that usually start a cluster."""


def main() -> None:
    prepare()
    # Options such as `-c NAME` may precede the command. If `up` or `run` is no command here, the
    # fork server ends unused.
    if LAUNCHING.intersection(sys.argv[1:4]) and not {"-h", "--help"}.intersection(sys.argv):
        from conclave.cluster.client.fork_server import preload

        preload()  # it loads while this process reads its options
    from conclave.tools.cli import program

    program.main()


if __name__ == "__main__":
    main()
