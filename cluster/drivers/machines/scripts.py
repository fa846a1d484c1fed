"""The shell texts that copy and replace the data directory on a member's machine. Pure.

    DATA_DIR/member/                   the store: etcd's log and database
    DATA_DIR/member.part/              a new store on its way
    DATA_DIR/member.new/               the same, once it is complete and durable
    DATA_DIR/set-aside/NAME/member/    an old store

The data directory itself stays in its place, because it may be a mount point or a container's
volume. Each text can be repeated. They need a POSIX shell, tar and gzip.
"""

from __future__ import annotations

from shlex import quote
from typing import Final

from conclave.cluster.engine.external.machine import ASIDE

RECEIVE: Final = """\
set -e
dir={directory}; owner={owner}
give() {{ [ "${{owner%:*}}" = "$(id -u)" ] || chown "$@"; }}
[ -d "$dir" ] || (umask 022; mkdir -p "$(readlink -m "$dir" 2>/dev/null || echo "$dir")")
cd "$dir"
ls -A | grep -qvx 'lost+found' || {{ give "$owner" .; chmod 700 . || true; }}
rm -rf member.part member.new
mkdir -m 700 member.part
tar -xzf - -C member.part
give -R "$owner" member.part
find member.part -exec sync {{}} +
mv member.part member.new"""
SWAP: Final = """\
set -e
cd {directory}
[ -d member.new ]
aside={aside}
while [ -e "$aside/member" ]; do aside=$aside+; done
[ ! -e member ] || {{ mkdir -p "$aside"; mv member "$aside"; }}
mv member.new member
sync ."""


def receive(directory: str, owner: str) -> str:
    """Unpacks the standard input as `member.new`, for an owner. etcd also writes to the data
    directory itself, so an empty one gets that owner too, as on a new disk."""
    return RECEIVE.format(directory=quote(directory), owner=quote(owner))


def swap(directory: str, name: str) -> str:
    """Sets the store aside under a name, and puts `member.new` into its place. Without a store,
    etcd would start a new cluster, so both moves are one command."""
    return SWAP.format(directory=quote(directory), aside=quote(f"{ASIDE}/{name}"))


def discard(directory: str) -> str:
    """Deletes a new store that is not needed."""
    return f"cd {quote(directory)} 2>/dev/null || exit 0; rm -rf member.part member.new"


def pack(directory: str) -> str:
    """Prints the store as an archive. GNU tar exits with 1 if a file has changed meanwhile."""
    return f"cd {quote(directory)} && tar -czf - --exclude='*.tmp' member; [ $? -le 1 ]"


def described(directory: str, name: str, store: str) -> list[str]:
    """The lines of a plan for `receive` and `swap`. `store` says what the new store is."""
    old, aside = quote(f"{directory}/member"), quote(f"{directory}/{ASIDE}/{name}")
    return [
        f"tar -xz -C {old}.new  # {store}",
        f"mv {old} {aside}/",
        f"mv {old}.new {old}",
    ]
