"""Machines that are directories of the sandbox. Two scripts stand in for ssh and systemctl."""

from pathlib import Path

from tests.sequences.operations.members.machines import Machines
from tests.sequences.operations.shell import WORK

STAND_INS = Path(__file__).with_name("stand_ins")


class Loopback(Machines):
    program = f"{WORK}/venv/bin/etcd"

    def create(self) -> None:
        lines = [f"ln -s {STAND_INS}/* venv/bin"]
        for n in self.setup.members:
            lines.append(f"mkdir -p m{n}/{{etc/systemd/system,var/lib/etcd{{,-wal}}}}")
            if self.setup.has_mounts:
                lines += [f"mount_own_disk m{n}/srv/disk", self.mount(n)]
        self.shell.require(" && ".join(lines))

    def on(self, n: int, line: str) -> str:
        return f"([ ! -e {self.path(n, '/dead')} ] || exit; {line})"

    def power_off(self, n: int) -> str:
        return f"touch {self.path(n, '/dead')} && systemctl kill --signal=SIGKILL m{n}"

    def boot(self, n: int) -> str:
        return f"rm {self.path(n, '/dead')} && {self.start(n)}"

    def url(self, n: int, port: int) -> str:
        return f"http://127.0.0.1:{port}{n}"

    def path(self, n: int, path: str) -> str:
        return f"{WORK}/m{n}{path}"

    def unit(self, n: int) -> str:
        return f"m{n}"

    def entry(self, n: int) -> dict[str, object]:
        logs = f"tail -n 600 {self.path(n, '/log')}"
        return {"via": f"ssh m{n}", "start_timeout": "8s", **self.control(n), "logs": logs}
