"""Commands that set or remove environment variables, in the syntax of each shell.

A shell evaluates them: `eval "$(conclave env)" && PROGRAM`. Without any output, `eval` would
succeed, and PROGRAM would use the cluster that the shell used before. So after a failure,
`VariablesCommand` prints values that reach no cluster, and then the command `false`.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import click

from conclave.tools.cli.framework.command import Command, session_of
from conclave.tools.cli.framework.session import Session, write

ENV_FILE = "env-file"
"""The lines that `docker run --env-file` takes. They cannot remove a variable."""
SHELLS = ("sh", "bash", "zsh", "fish", "csh", ENV_FILE)

shell_option = click.option(
    "--shell",
    type=click.Choice(SHELLS),
    default="sh",
    show_default=True,
    help="Shell syntax to use for the output.",
)
unset_option = click.option(
    "--unset", is_flag=True, help="Print commands that unset the variables."
)


def export_line(name: str, value: str, shell: str) -> str:
    """The command that sets a variable."""
    if shell == ENV_FILE:
        return f"{name}={value}"
    quoted = shlex.quote(value)
    if shell == "fish":
        return f"set -gx {name} {quoted};"
    return f"setenv {name} {quoted};" if shell == "csh" else f"export {name}={quoted}"


def unset_line(name: str, shell: str) -> str:
    """The command that removes a variable."""
    if shell == ENV_FILE:
        return f"{name}="
    if shell == "fish":
        return f"set -e {name};"
    return f"unsetenv {name};" if shell == "csh" else f"unset {name}"


class VariablesCommand(Command):
    """A command whose output a shell evaluates.

    Args:
        nowhere: the variables to print after a failure.
    """

    def __init__(self, *args: Any, nowhere: Mapping[str, str], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.nowhere = nowhere

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: Any,
    ) -> click.Context:
        """Parse the arguments."""
        with self._print_invalid_values_on_failure(session_of(parent), args):
            return super().make_context(info_name, list(args), parent, **extra)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        with self._print_invalid_values_on_failure(
            ctx.ensure_object(Session), [ctx.params["shell"]]
        ):
            return super().invoke(ctx)

    @contextmanager
    def _print_invalid_values_on_failure(
        self, session: Session, words: Sequence[str]
    ) -> Iterator[None]:
        try:
            yield
        except click.exceptions.Exit:  # --help
            raise
        except BaseException:
            if not (session.json or sys.stdout.isatty()):
                shell = next((word for word in words if word in SHELLS), "sh")
                lines = [export_line(*pair, shell) for pair in self.nowhere.items()]
                with suppress(OSError):
                    write("\n".join([*lines, "false"]))
            raise
