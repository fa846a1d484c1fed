"""The machine of an external etcd's member, as its target file describes it. Pure."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec

from conclave.cluster.process.attendant import Outside
from conclave.cluster.process.shell import COMMAND_S, LOCAL, with_sudo

ASIDE: Final = "set-aside"
"""The directory for old stores, in a member's data directory."""
BY_OWNER: Final = ("true", ":")
"""The `start` commands of a member that its owner starts again by itself."""
Form: TypeAlias = Literal["unit", "container", "static-pod", "command"]
"""What a `settings` command prints: a unit's properties, a container's or a pod's description, or
variables and flags."""
ENVIRONMENT_FILES: Final = "conclave: environment files"
UNREADABLE: Final = "conclave: unreadable"
"""Lines in the settings of a unit: before its files, and instead of one of them."""
TWIN: Final = "# conclave: twin "
"""In the settings of a static pod, before the path of another manifest for the same member."""


class Machine(msgspec.Struct, frozen=True, kw_only=True):
    """Variables may put secrets into the commands, so this is never stored."""

    via: str = "local"
    """As in the file, for messages."""
    shell: tuple[str, ...] = LOCAL
    sudo: bool = False
    commands: dict[str, str] = {}
    """`check`, and perhaps `stop`, `start`, `logs`, `version` and `settings`; all without sudo."""
    form: Form | None = None
    """That of `settings`; None = they are only searched."""
    shown: dict[str, str] = {}
    """The same with the names of variables instead of their values."""
    start_timeout_s: float = COMMAND_S
    data_dir: str = ""
    obstacle: str = ""
    """Why a stopped member would not come back."""
    restart_refusal: str = ""
    """Why `restart` must not use the commands. It needs a trial on the running member."""

    def command(self, text: str) -> str:
        """A shell text as it runs on the machine."""
        return with_sudo(text) if self.sudo else text

    def process(self) -> Outside:
        """The commands of a restart."""
        texts = {name: self.command(self.commands[name]) for name in ("check", "stop", "start")}
        return Outside(
            shell=self.shell,
            check=texts["check"],
            stop=texts["stop"],
            start=texts["start"],
            start_timeout_s=self.start_timeout_s,
        )

    def lack(self) -> str:
        """Why the member cannot be started, or get other data; "" = it can."""
        if not self.commands.keys() >= {"stop", "start"}:
            return "the target file needs its commands 'stop' and 'start'"
        if self.commands["start"] in BY_OWNER:
            return "its owner starts it again by itself, so its 'stop' does not keep it down"
        if not self.data_dir:
            return "the target file needs its 'data_dir'"
        return self.obstacle
