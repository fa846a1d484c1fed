"""The user's settings of `conclave kube up`, for a control plane that the Python API starts."""

from __future__ import annotations

import os
import tomllib
from contextlib import suppress
from pathlib import Path

from conclave.cluster.host.ownership import read_found
from conclave.transport.text_file import BYTES_MAX


def preset(option: str) -> str:
    """The value of an option in its variable, `./conclave.toml` or `config.toml`; "" = none.

    Files with mistakes and those of other accounts are ignored. The command line reports them.
    """
    values = [os.environ.get(f"CONCLAVE_KUBE_UP_{option.upper()}")]
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    for path in (Path("conclave.toml"), Path(home, "conclave", "config.toml")):
        with suppress(OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError):
            text = read_found(path.absolute(), BYTES_MAX).decode("utf-8-sig")
            values.append(tomllib.loads(text)["kube"]["up"].get(option))
    return next((value for value in values if value and isinstance(value, str)), "")
