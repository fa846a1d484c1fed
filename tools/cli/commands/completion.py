"""`conclave completion`: tab completion for shells."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import click
from click.shell_completion import get_completion_class

from conclave.cluster.host.places import home_directory
from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.framework.command import COMPLETE_VARIABLE, Command
from conclave.tools.cli.framework.errors import PROGRAM
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session

SHELLS = ("bash", "zsh", "fish")


@click.command("completion", cls=Command)
@click.argument("shell", type=click.Choice(SHELLS), required=False)
@click.option(
    "--install", is_flag=True, help="Install the script in the shell's completion directory."
)
@pass_session
def completion_command(session: Session, shell: str | None, install: bool) -> None:
    """Print or install the completion script for SHELL (default: your login shell)."""
    chosen = shell or own_shell(os.environ)
    script = completion_script(chosen)
    document: dict[str, object] = {"schema": "conclave/completion.v1", "shell": chosen}
    if not install:
        session.result({**document, "script": script}, script.splitlines())
        return
    path = completion_path(chosen, os.environ)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(script, encoding="utf-8")
    except OSError as error:
        raise Failure(
            f"cannot write {path}: {error.strerror}",
            hint=Hint(command("completion", chosen), " > FILE, and source FILE in your shell"),
        ) from error
    note = [f"written to {path}; start a new shell to use it", *after_install(chosen, path)]
    session.result({**document, "path": str(path)}, note)


def own_shell(environment: Mapping[str, str]) -> str:
    """The user's login shell.

    Raises:
        Failure: completion does not support it.
    """
    name = os.path.basename(environment.get("SHELL", ""))
    if name in SHELLS:
        return name
    raise Failure(
        "cannot detect a supported shell",
        code=Exit.USAGE,
        cause=f"SHELL is {name or 'not set'}",
        hint=Hint(command("completion", "bash"), ", zsh or fish"),
    )


def completion_script(shell: str) -> str:
    """Click's own script for `conclave`."""
    from conclave.tools.cli.program import conclave

    kind = get_completion_class(shell)
    if kind is None:
        raise Failure(f"completion is not supported for {shell}", code=Exit.USAGE)
    return kind(conclave, {}, PROGRAM, COMPLETE_VARIABLE).source()


def completion_path(shell: str, environment: Mapping[str, str]) -> Path:
    """The file that the shell loads: bash by bash-completion 2, zsh by its fpath."""
    home = home_directory(environment)
    data = environment.get("XDG_DATA_HOME") or f"{home}/.local/share"
    config = environment.get("XDG_CONFIG_HOME") or f"{home}/.config"
    match shell:
        case "bash":
            return Path(data, "bash-completion", "completions", PROGRAM)
        case "zsh":
            return Path(data, "zsh", "site-functions", f"_{PROGRAM}")
        case _:
            return Path(config, "fish", "completions", f"{PROGRAM}.fish")


def after_install(shell: str, path: Path) -> list[str]:
    """The step that zsh needs once; other shells find the file."""
    if shell != "zsh":
        return []
    return [f"zsh: add this line to .zshrc, before compinit:  fpath=({path.parent} $fpath)"]
