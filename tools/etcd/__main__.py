"""Starts the program `conclave-etcd`. Its modules load after `prepare`."""

from conclave.tools.terminal.prepare import prepare


def main() -> None:
    prepare()
    from conclave.tools.etcd import program

    program.main()


if __name__ == "__main__":
    main()
