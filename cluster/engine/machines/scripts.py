"""The shell texts that read and replace the data directory on a member's machine. Pure.

    DATA_DIR/member/                   the store: etcd's log and database
    DATA_DIR/member.part/              a new store on its way
    DATA_DIR/member.new/               the same, once it is complete and durable
    DATA_DIR/set-aside/NAME/member/    an old store

The data directory itself stays in its place, because it may be a mount point or a container's
volume. Each text can be repeated. They need a POSIX shell, tar, gzip and `stat -c`.
"""

from __future__ import annotations

from shlex import quote
from typing import Final

ASIDE: Final = "set-aside"
HEAD_BYTES: Final = 128
"""The beginning of a WAL file, which has the IDs."""
SETTINGS: Final = "conclave: settings"
"""The line before the member's configuration, which is the rest of the output."""
PROBE: Final = """\
pid=$( (
{check}
) 2>/dev/null); echo "process $? $pid"
for tool in tar gzip stat od; do command -v $tool >/dev/null || echo "lacks $tool"; done
dir={directory}; near=$dir
while [ ! -e "$near" ]; do near=$(dirname "$near"); done
for each in "$near" "$dir/member" "$dir/member/wal" "$dir/member/snap"; do
  [ ! -e "$each" ] || {{ [ -r "$each" ] && [ -w "$each" ] && [ -x "$each" ]; }} || echo denied
done
df -Pk "$near" | {{ read -r _; read -r _ _ _ free _; echo "free $free"; }}
echo used $(du -sk "$dir/member" 2>/dev/null | cut -f 1)
for store in member member.new; do
  set -- "$dir/$store"/wal/*.wal
  [ ! -f "$1" ] || echo $store $(od -An -v -tx1 -N {head_bytes} "$1")
done
for each in "$dir"/member/snap/*db; do [ ! -s "$each" ] || echo database; done
for each in "$dir"/member/snap/*.snap; do [ ! -e "$each" ] || echo snapshot; done
[ -s "$dir/member/snap/db" ] || ! ls -l /proc/[0-9]*/fd 2>/dev/null |
  grep -q '/member/snap/db (deleted)$' || echo deleted
echo '{settings_line}'
(
{settings}
) 2>/dev/null
true"""
RECEIVE: Final = """\
set -e
dir={directory}; owner={owner}; near=$dir/member
while [ ! -e "$near" ]; do near=$(dirname "$near"); done
[ -n "$owner" ] && [ ! -e "$dir/member" ] || owner=$(stat -L -c %u:%g "$near")
[ -d "$dir" ] || {{ mkdir -p -m 700 "$dir"; chown "$owner" "$dir"; }}
cd "$dir"
rm -rf member.part member.new
mkdir -m 700 member.part
tar -xzf - -C member.part
chown -R "$owner" member.part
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


def probe(directory: str, check: str, settings: str) -> str:
    """Prints the lines that `probe.parse` reads, and changes nothing."""
    return PROBE.format(
        check=check,
        directory=quote(directory),
        head_bytes=HEAD_BYTES,
        settings_line=SETTINGS,
        settings=settings or ":",
    )


def receive(directory: str, user: str) -> str:
    """Unpacks the standard input as `member.new`. It gets the owner of the old store, or else
    `user`, or else the owner of the nearest directory."""
    return RECEIVE.format(directory=quote(directory), owner=quote(user and f"{user}:"))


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
