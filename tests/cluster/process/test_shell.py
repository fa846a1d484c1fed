"""A text reaches /bin/sh unchanged, whatever the login shell of the other machine is."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from conclave.cluster.process.shell import for_login_shell

TEXT = """name='it'"'"'s 100% \\\\ ü!x'
if [ $# = 0 ]; then printf '%s\\n' "$name"; fi 2>&1
head -c 1
exit 3"""


@pytest.mark.parametrize("login", ["bash", "dash", "tcsh"])
def test_login_shell_hands_text_and_input_to_sh(login: str) -> None:
    if not shutil.which(login):
        pytest.skip(f"needs {login}")

    ended = subprocess.run(
        [login, "-c", for_login_shell(TEXT)], input="k", capture_output=True, text=True
    )

    assert (ended.returncode, ended.stdout, ended.stderr) == (3, "it's 100% \\\\ ü!x\nk", "")
