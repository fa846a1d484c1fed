"""The external etcd and its true state. Only etcd's own tools touch it here."""

import time
from dataclasses import dataclass
from itertools import count

from tests.sequences.operations.connected.history import Content, History, difference, document_in
from tests.sequences.operations.shell import Result, Shell, Violation
from tests.support.polling import pauses

TOKEN_TTL_S = 3
TOKENS = {
    "password": f"--auth-token-ttl {TOKEN_TTL_S}",
    "jwt": f"--auth-token jwt,sign-method=HS256,priv-key=jwt.key,ttl={TOKEN_TTL_S}s",
}
USER = "keeper"
"""The user of the connection."""
VALID_DAYS = 300
SECRET, RIGHT, WRONG = "secret", "value-is-right", "value-is-WRONG"
"""No client writes this key again, so a member with another value stays different."""


@dataclass(frozen=True)
class Setup:
    size: int
    login: str
    """none, password, jwt or certificate."""
    knows_all_endpoints: bool
    backup_every_s: int
    is_attached: bool
    """Whether the supervisor runs in the foreground, as under systemd."""


def listed(members: list[int]) -> str:
    return " ".join(map(str, members))


class Etcd:
    def __init__(self, shell: Shell, setup: Setup) -> None:
        self.shell, self.setup, self.history = shell, setup, History()
        self.members = [*range(1, setup.size + 1)]
        self.learners: set[int] = set()
        self.stopped: set[int] = set()
        self.different: set[int] = set()
        """The members whose data or cluster is not that of the majority."""
        self.suspects: set[int] = set()
        """The members that had a fault of their own since the cluster was last healthy."""
        self.accepts_user = self.accepts_password = True
        self.is_restored = False
        """Whether a restore has happened that the user has not accepted."""
        """Whether the connection's user may log in and take snapshots."""
        self.certificate_days = VALID_DAYS
        """Until the first certificate expires."""
        self.numbers = count(setup.size + 1)
        """For new members."""
        self._values = count(1)

    @property
    def voters(self) -> list[int]:
        return [n for n in self.members if n not in self.learners]

    @property
    def sound(self) -> list[int]:
        """The voters that run, and have the right data."""
        return [n for n in self.voters if n not in self.stopped | self.different]

    @property
    def has_quorum(self) -> bool:
        return 2 * len(self.sound) > len(self.voters)

    @property
    def is_usable(self) -> bool:
        """Whether the connection can get the right data."""
        return self.has_quorum and self.accepts_user and self.certificate_days > 0

    @property
    def is_healthy(self) -> bool:
        return self.is_usable and not self.stopped and not self.different

    def voter(self, place: int) -> int:
        return self.sound[place % len(self.sound)]

    def create(self, directory: str) -> None:
        shell, login = self.shell, self.setup.login
        shell.require(f"ln -sf {directory}/etcd{{,ctl,utl}} venv/bin && printf %032d 1 > jwt.key")
        shell.export("SCHEME", "https" if login == "certificate" else "http")
        shell.export("AUTH_TOKEN", TOKENS.get(login, ""))
        if login == "certificate":
            shell.require(f"issue_certificates {VALID_DAYS} root {USER} {{server,peer}}{{1..9}}")
            shell.export("AS_ROOT", "--cacert pki/ca.crt --cert pki/root.crt --key pki/root.key")
        self.start(self.members, f"--initial-cluster $(peers {listed(self.members)})")
        self.write(SECRET, RIGHT)
        if login != "none":
            for user in ("root", USER):
                self.ctl(f"user add {user}:secret", done="already exists")
                self.ctl(f"user grant-role {user} root")
            self.ctl("auth enable", done="user name is empty")
        if login in TOKENS:
            shell.export("AS_ROOT", "--user root:secret")

    def insist(self, line: str, done: str = "") -> Result:
        """Repeat a line through elections. The error `done` says that an attempt has worked."""
        self.shell.script.append(f"until {line}; do sleep 1; done")
        for pause_s in pauses(2 * self.shell.timeout_s):
            result = self.shell.query(line)
            if result.code == 0 or (done and done in result.output):
                return result
            time.sleep(pause_s)
        raise Violation(f"etcd itself fails: {line}\n{result.output[-500:]}")

    def ctl(self, arguments: str, done: str = "") -> dict:
        return document_in(self.insist(f"ctl {self.sound[0]} {arguments} -w json", done).output)

    def read(self) -> Content:
        return Content.parse(self.insist(f"ctl {self.sound[0]} get '' --from-key -w json").output)

    def new_value(self) -> str:
        return f"v{next(self._values)}"

    def write(self, key: str, value: str | None) -> None:
        response = self.ctl(f"put {key} {value}" if value else f"del {key}")
        self.history.record(key, value, response["header"]["revision"])

    def write_any(self) -> None:
        value = self.new_value()
        self.write(f"k{int(value[1:]) % 5}", value)

    def start(self, members: list[int], flags: str = "") -> None:
        """Start members, and wait until each voter that should agree serves."""
        self.shell.require("; ".join(f"start_member {n} {flags}".strip() for n in members))
        self.stopped -= {*members}
        self.wait_serving()

    def wait_serving(self) -> None:
        if self.has_quorum:
            self.insist(" && ".join(f"ctl {n} get {SECRET}" for n in self.sound))

    def stop(self, members: list[int], signal: str = "KILL") -> None:
        self.shell.require(f"stop_member {signal} {listed(members)}")
        self.stopped |= {*members}

    def cluster_id(self) -> int:
        return self.ctl("member list")["header"]["cluster_id"]

    def id_of(self, member: int) -> str:
        """In hex; "" = it is not a member."""
        found = self.ctl("member list")["members"]
        ids = [each["ID"] for each in found if each["peerURLs"][0].endswith(f":{23890 + member}")]
        return f"{ids[0]:x}" if ids else ""

    def remove(self, member: int) -> None:
        self.stop([member])
        if identifier := self.id_of(member):
            self.ctl(f"member remove {identifier}", done="not found")
        self.shell.require(f"rm -r m{member}")
        self.members.remove(member)
        for each in (self.stopped, self.different, self.learners):
            each.discard(member)

    def add(self, member: int, is_learner: bool = False) -> None:
        options = f"--peer-urls $(peer_url {member})" + " --learner" * is_learner
        self.ctl(f"member add m{member} {options}", done="already exists")
        # A member refuses to join if the peer that it asks has not applied the change.
        self.wait_serving()
        self.members.append(member)
        if is_learner:
            self.learners.add(member)
        peers = f"--initial-cluster $(peers {listed(self.members)})"
        self.start([member], f"{peers} --initial-cluster-state existing")

    def mark_different(self, member: int) -> None:
        self.different.add(member)
        self.suspects.add(member)

    def verify_model(self) -> None:
        if error := difference(self.read(), self.history.now):
            raise Violation(f"the majority does not have the acknowledged writes: {error}")
