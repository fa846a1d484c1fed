"""Runs a command, or the script on stdin, on the operator's host of a new site. See README.md.

The site is a sandbox with its own network, mounts and processes, which all end with the command.
Only its cgroups could outlast it, so this process stays outside and removes them.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

from tests.sequences.operations.sequence import ROOT, SANDBOX
from tests.site import cgroups
from tests.site.requirements import search_path, unmet_requirements

LIFETIME_S = 1200
# Unlike a plain sandbox, a site has no user namespace, because its machines have several accounts.
UNSHARE = "setpriv --pdeathsig KILL unshare --net --pid --kill-child --mount-proc"


def main(command: list[str]) -> int:
    if unmet := unmet_requirements():
        sys.exit(unmet)
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with cgroups.for_site() as cgroup:
        variables = {
            "PATH": f"{Path(__file__).with_name('bin')}:{search_path()}",
            "SITE_CGROUP": str(cgroup),
            "SITE_PYTHON": sys.executable,
        }
        try:
            line = [*UNSHARE.split(), ROOT / SANDBOX, *command]
            return subprocess.call(line, env=os.environ | variables, timeout=LIFETIME_S)
        except subprocess.TimeoutExpired:
            sys.exit(f"the site has reached its limit of {LIFETIME_S} s")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
