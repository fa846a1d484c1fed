"""Boots the machines of a site, and cuts their power."""

import os
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.site.layout import SHARED, address_of, pid_file_of, root_of
from tests.support.polling import until

BOOT = Path(__file__).with_name("boot.sh")
UNSHARE = "unshare --net --mount --pid --uts --ipc --cgroup --fork"
BOOT_S = 60


def boot(n: int) -> None:
    """Returns when sshd accepts connections."""
    cgroup = Path(tempfile.mkdtemp(prefix=f"m{n}-", dir=os.environ["SITE_CGROUP"]))
    cgroup.chmod(0o755)
    log = root_of(n) / "var/log/boot.log"
    with log.open("a") as output:
        parent = subprocess.Popen(
            [*UNSHARE.split(), BOOT, root_of(n), SHARED, address_of(n)],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            start_new_session=True,
            preexec_fn=lambda: (cgroup / "cgroup.procs").write_text("0"),
        )
    children = ["pgrep", "--parent", str(parent.pid)]
    pid = int(until(lambda: subprocess.run(children, capture_output=True).stdout, "init", BOOT_S))
    # A fixed MAC address keeps the ARP entries of the other machines valid after a reboot.
    cable = f"m{n} up master site type veth peer eth0 address 02:00:00:00:00:{n:02x} netns {pid}"
    subprocess.run(["ip", "link", "add", *cable.split()], check=True)
    pid_file_of(n).write_text(f"{pid}\n")
    parent.stdin.close()

    def is_up() -> bool:
        if parent.poll() is not None:
            raise SystemExit(f"m{n} does not boot:\n{log.read_text()}")
        return has_own_root(pid) and Path(f"/proc/{pid}/root/run/sshd.pid").exists()

    until(is_up, f"the sshd of m{n}", BOOT_S)


def has_own_root(pid: int) -> bool:
    return not os.path.samefile(f"/proc/{pid}/root", "/")


def power_off(n: int) -> None:
    """The cable goes first, so the other machines get no reset of their connections."""
    pid = int(pid_file_of(n).read_text())
    pid_file_of(n).unlink()
    subprocess.run(["ip", "link", "delete", f"m{n}"], check=True)
    os.kill(pid, signal.SIGKILL)
    until(lambda: not Path(f"/proc/{pid}").exists(), f"the end of m{n}", BOOT_S)
