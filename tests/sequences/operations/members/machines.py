"""The machines of the members. Most methods return a command line for the operator's shell.

`Machines` runs etcd as a unit of systemd. Its subclasses say where the machines are.
"""

import json
from abc import ABC, abstractmethod
from shlex import quote

from tests.sequences.operations.members.plan import Setup, Source
from tests.sequences.operations.shell import Shell

Settings = dict[str, str | int | bool]
"""etcd's flags, without their dashes."""
FORCE = "force-new-cluster"
TLS_FLAGS = ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")


def written(path: str, *lines: str) -> str:
    """A command that writes a file."""
    return f"printf '%s\\n' {' '.join(map(quote, lines))} > {path}"


def spelled(value: str | int | bool) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def variable_of(flag: str) -> str:
    return "ETCD_" + flag.upper().replace("-", "_")


def file_of(settings: Settings) -> list[str]:
    """The lines of a --config-file, which has the TLS flags in two sections."""
    document: dict[str, object] = {"enable-grpc-gateway": True, **settings}
    for section, prefix in (("client", ""), ("peer", "peer-")):
        if tls := {key: document.pop(prefix + key) for key in TLS_FLAGS if key in settings}:
            document[f"{section}-transport-security"] = tls
    return [f"{key}: {spelled(value)}" for key, value in document.items()]


class Machines(ABC):
    tls: dict[str, str] | None = None
    """The client's files, as in a target file."""
    program: str
    """The path of etcd on a machine."""
    service: tuple[str, ...] = ()
    """Further lines of the unit's section [Service]."""

    def __init__(self, shell: Shell, setup: Setup) -> None:
        self.shell, self.setup = shell, setup

    @abstractmethod
    def create(self) -> None:
        """Boot all machines, with their empty data directories."""

    @abstractmethod
    def on(self, n: int, line: str) -> str:
        """Run a line as root on a machine. It fails if the machine is dead."""

    @abstractmethod
    def power_off(self, n: int) -> str: ...

    @abstractmethod
    def boot(self, n: int) -> str:
        """Boot a dead machine, which starts its member."""

    @abstractmethod
    def url(self, n: int, port: int) -> str: ...

    @abstractmethod
    def path(self, n: int, path: str) -> str:
        """How the commands on a machine spell one of its paths."""

    @abstractmethod
    def unit(self, n: int) -> str: ...

    @abstractmethod
    def entry(self, n: int) -> dict[str, object]:
        """How the target file reaches and controls a member."""

    def client_url(self, n: int) -> str:
        return self.url(n, 2379)

    def peer_url(self, n: int) -> str:
        return self.url(n, 2380)

    def data_dir(self, n: int) -> str:
        return self.path(n, "/var/lib/etcd")

    def wal_dir(self, n: int) -> str:
        if self.setup.has_wal_dir:
            return self.path(n, "/var/lib/etcd-wal/wal")
        return f"{self.data_dir(n)}/member/wal"

    def mount(self, n: int) -> str:
        return self.on(n, f"mount --bind {self.path(n, '/srv/disk')} {self.data_dir(n)}")

    def control(self, n: int) -> dict[str, str]:
        """The preset of the target file, or its custom commands."""
        unit = self.unit(n)
        if self.setup.has_preset:
            return {"unit": unit}
        return {
            "check": f"{self.print_pid(n)} | grep -vx 0",
            "kill": f"systemctl kill --signal=SIGKILL {unit}",
            "stop": f"systemctl stop {unit}",
            "start": f"systemctl start --no-block {unit}",
            "logs": f"journalctl --unit={unit} --lines=600 --output=cat",
        }

    def install(self, n: int, settings: Settings) -> str:
        """Write the member's configuration, and leave it stopped."""
        path = self._configuration(n)
        match self.setup.source:
            case Source.FLAGS:
                flags = " ".join(f"--{key}={spelled(value)}" for key, value in settings.items())
                start, files = [f"ExecStart={self.program} {flags}"], []
            case Source.VARIABLES:
                lines = [f"{variable_of(key)}={spelled(value)}" for key, value in settings.items()]
                start = [f"EnvironmentFile=-{path}", f"ExecStart={self.program}"]
                files = [written(path, f"#{variable_of(FORCE)}=true", *lines)]
            case Source.FILE:
                start = [f"ExecStart={self.program} --config-file {path}"]
                files = [written(path, f"# {FORCE}: true", *file_of(settings))]
        unit = written(self._unit_file(n), "[Service]", *self.service, *start)
        return self.on(n, " && ".join([*files, unit, "systemctl daemon-reload"]))

    def force(self, n: int) -> str:
        """Add --force-new-cluster to the configuration. A running process goes on."""
        edits = {Source.FLAGS: f"/^ExecStart=/s/$/ --{FORCE}/"}
        return self._edit(n, edits.get(self.setup.source, "1s/^# *//"))

    def unforce(self, n: int) -> str:
        edits = {Source.FLAGS: f"s/ --{FORCE}//"}
        return self._edit(n, edits.get(self.setup.source, "1s/^/#/"))

    def start(self, n: int) -> str:
        return self.on(n, f"systemctl start --no-block {self.unit(n)}")

    def stop(self, n: int) -> str:
        """Ends when the process has exited. The service manager does not start it again."""
        return self.on(n, f"systemctl stop {self.unit(n)}")

    def print_pid(self, n: int) -> str:
        """A line for the machine itself, which prints 0 or nothing if there is no process."""
        return f"systemctl show --property=MainPID --value {self.unit(n)}"

    def _unit_file(self, n: int) -> str:
        return self.path(n, f"/etc/systemd/system/{self.unit(n)}.service")

    def _configuration(self, n: int) -> str:
        names = {Source.VARIABLES: "/etc/etcd.env", Source.FILE: "/etc/etcd.yaml"}
        name = names.get(self.setup.source)
        return self.path(n, name) if name else self._unit_file(n)

    def _edit(self, n: int, expression: str) -> str:
        edit = f"sed -i {quote(expression)} {self._configuration(n)}"
        return self.on(n, f"{edit} && systemctl daemon-reload")
