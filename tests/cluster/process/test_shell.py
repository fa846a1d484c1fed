"""A text reaches a POSIX shell unchanged, whatever the login shell of the other machine is."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from conclave.cluster.process.shell import for_login_shell

TEXT = """name='it'"'"'s 100% \\\\ ü!x'
if [ $# = 0 ]; then printf '%s\\n' "$name"; fi 2>&1
head -c 1
exit 3"""


def over_ssh(login: str, text: str) -> subprocess.CompletedProcess[str]:
    """Run a text as sshd does."""
    shell = shutil.which(login) or pytest.skip(f"needs {login}")
    words, variables = [shell, "-c", for_login_shell(text)], os.environ | {"SHELL": shell}
    return subprocess.run(words, env=variables, input="k", capture_output=True, text=True)


@pytest.mark.parametrize("login", ["bash", "dash", "tcsh"])
def test_login_shell_hands_text_and_input_to_sh(login: str) -> None:
    ended = over_ssh(login, TEXT)

    assert (ended.returncode, ended.stdout, ended.stderr) == (3, "it's 100% \\\\ ü!x\nk", "")


def test_command_may_use_bash_where_that_is_the_login_shell() -> None:
    text = "source /dev/null && [[ a == a* ]] && kill -SIGCONT $$ && echo n{1,2} 'a\\tb'"

    ended = over_ssh("bash", text)

    assert (ended.stdout, ended.stderr) == ("n1 n2 a\tb\n", "")
