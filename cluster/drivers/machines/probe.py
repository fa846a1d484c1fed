"""The shell text that inspects a member's machine, and its output. It changes nothing. Pure.

The output has lines of a word and a value, and then sections with texts such as a configuration
file. A login may add lines of its own. The text needs a POSIX shell, `od` and `stat -c`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from shlex import join, quote
from typing import Final, NamedTuple

from conclave.cluster.engine.external.machine import Machine

HEAD_BYTES: Final = 128
"""The beginning of a WAL file, which has the IDs."""
TEXT_BYTES_MAX: Final = 200_000
SECTION: Final = "conclave: section "
FORCE: Final = r"""force[-_]new[-_]cluster["']?([=:] *["']?[a-z0-9]*)?"""
SWITCHED_OFF: Final = r"""[=:] *["']?(false|f|0|no?|off)?$"""
"""Both find the flag in a script, which cannot be parsed. `grep -E` and Python read them alike."""

PROCESS: Final = """\
pid=$( (
{check}
) 2>/dev/null); echo "process $? $pid"
echo "me $(id -u)"
for tool in tar gzip stat od; do command -v $tool >/dev/null || echo "lacks $tool"; done
nearest() {{ near=$1; while [ ! -e "$near" ]; do near=$(dirname "$near"); done; }}
is_absent() {{ nearest "$1"; [ "$near" != "$1" ] && [ -x "$near" ]; }}
may() {{ true; }}"""
ACCOUNT: Final = """\
user={user}; group={group}; uid=$user
case $user in *[!0-9]*) uid=$(id -u "$user" 2>/dev/null) || echo no_account;; esac
gid=${{group:-$(id -g "$user" 2>/dev/null || echo "$uid")}}
groups=$(echo "$gid" $(id -G "$user" 2>/dev/null) {groups} | tr ' ' ,)
echo "account $uid:$gid"
as_account() {{ setpriv --reuid "$uid" --regid "$gid" --groups "$groups" test "$@"; }}
if as_account -d / 2>/dev/null; then may() {{ as_account "$@"; }}
elif [ "$uid" = "$(id -u)" ]; then may() {{ test "$@"; }}; fi"""
STORE: Final = """\
dir={directory}
[ "$dir" = {configured} ] || [ "$dir" -ef {configured} ] || echo other_directory
[ -e "$dir" ] || dir=$(readlink -m "$dir" 2>/dev/null || echo "$dir")
wal={log_directory}; wal=${{wal:-$dir/member/wal}}
nearest "$dir"; top=$near
echo "top_owner $(stat -L -c %u:%g "$top")"
echo "real $(readlink -f "$top")"
may -x "$top" || echo "closed $top"
ls -A "$dir" 2>/dev/null | grep -qvx 'lost+found' || echo bare
[ -z "$(ls -A "$top" 2>/dev/null)" ] ||
  case $top in "$dir"|"${{dir%/*}}") echo other_files;; esac
[ ! -e "$dir/member" ] || echo "owner $(stat -L -c %u:%g "$dir/member")"
for each in "$top" "$dir/member" "$wal" "$dir/member/snap"; do
  [ -e "$each" ] || continue
  {{ [ -r "$each" ] && [ -x "$each" ]; }} || echo unreadable
  [ -w "$each" ] || echo unwritable
done
for each in "$dir" "$dir/member" "$dir/member/snap" "$dir/member/snap/db" "$wal" "$wal"/*.wal; do
  [ ! -e "$each" ] || may -w "$each" || echo "forbidden $each"
done
disk() {{ nearest "$2"; df -Pk "$near" | {{ read -r _; read -r _ _ _ free _ at; eval "$1"; }}; }}
disk 'echo "free $free"' "$dir"
disk 'echo "mount $at"' "$dir/member"
disk 'echo "log_mount $at"' "$wal"
grep -v -e '^[[:space:]]*#' -e noauto /etc/fstab 2>/dev/null |
  while read -r _ at _; do echo "fstab $at"; done
for each in {mounts}; do [ -e "$each" ] || echo "no_mount_point $each"; done
echo used $(du -sk "$dir/member" 2>/dev/null | cut -f 1)
head_of() {{ [ ! -f "$2" ] || echo $1 $(od -An -v -tx1 -N {head_bytes} "$2"); }}
head_of log "$wal"/*.wal
head_of usual_log "$dir"/member/wal/*.wal
head_of new_log "$dir"/member.new/wal/*.wal
[ ! -s "$dir/member/snap/db" ] || echo database
for each in "$dir"/member/snap/*.snap; do [ ! -e "$each" ] || echo snapshot; done
[ -s "$dir/member/snap/db" ] || ! ls -l /proc/[0-9]*/fd 2>/dev/null |
  grep -q '/member/snap/db (deleted)$' || echo held_open"""
FILES: Final = """\
for each in {files}; do
  if is_absent "$each" || {{ [ -f "$each" ] && [ ! -s "$each" ]; }}; then echo "missing $each"
  elif [ -e "$each" ] && ! may -r "$each"; then echo "protected $each"; fi
done"""
KEY_PAIR: Final = """\
if public=$(openssl x509 -pubkey -noout -in {certificate} 2>/dev/null) && may -r {key} &&
  [ -r {key} ] && [ "$public" != "$(openssl pkey -pubout -passin pass: -in {key} 2>/dev/null)" ]
then echo wrong_key {key}; fi"""
COMMAND_LINE: Final = """\
[ "$(head -c 2 "$program" 2>/dev/null)" = '#!' ] || env -i "$program" --version {arguments} 2>&1 |
  grep -E '^(flag provided but not|flag needs an|invalid (boolean )?value)' | sed 's/^/bad_flag /'
"""
"""etcd parses all flags before it prints its version, and then exits."""
PROGRAM: Final = """\
program={program}
case $program in */*) ;; *) program=$(command -v "$program" || echo "/$program");; esac
if is_absent "$program"; then echo no_program
elif [ -e "$program" ] && ! {{ [ -s "$program" ] && [ -x "$program" ] && may -x "$program"; }}; then
  echo no_program
elif [ "$(head -c 2 "$program" 2>/dev/null)" = '#!' ]; then echo script; fi"""
MENTIONS_FORCE: Final = """\
{{ (
{settings}
); for each in {texts}; do grep -I '' "$each" | head -c {bytes_max}; done; }} 2>/dev/null |
  grep -v '^[[:space:]]*[#;]' | grep -Eio {force} | grep -Eiqv {off}"""
RUNNING: Final = """\
is_etcd() {{ first=$(tr '\\0' '\\n' <"/proc/$1/cmdline" | head -n 1)
  case ${{first##*/}} in etcd*) ;; *) false;; esac; }} 2>/dev/null
is_etcd "$pid" || pid={pid}
is_etcd "$pid" || [ {searches} = no ] || for each in /proc/[0-9]*; do
  read -r name <"$each/comm" && case $name in etcd*) ;; *) false;; esac || continue
  number=$(ls -l "$each/fd" | sed -n 's/.* \\([0-9]*\\) -> .*[.]wal$/\\1/p' | head -n 1)
  file=$each/fd/$number
  [ -z "$number" ] || echo candidate "${{each##*/}}" $(od -An -v -tx1 -N {head_bytes} "$file")
done 2>/dev/null
if is_etcd "$pid"; then
  echo "etcd $pid"; [ ! "/proc/$pid/root" -ef / ] || echo same_root
  echo "cwd $(readlink "/proc/$pid/cwd")"; echo "exe $(readlink "/proc/$pid/exe")"
  sed -n 's/^\\(Uid\\|Gid\\|Groups\\):[[:space:]]*/\\1 /p' "/proc/$pid/status"
  echo '{section}cmdline'; tr '\\0' '\\n' <"/proc/$pid/cmdline"
  echo '{section}environ'; tr '\\0' '\\n' <"/proc/$pid/environ" | grep '^ETCD_'
fi 2>/dev/null"""


class Account(NamedTuple):
    """The names or numbers with which a member's process runs."""

    user: str
    group: str = ""
    groups: tuple[str, ...] = ()


class Questions(NamedTuple):
    """The paths that a probe looks at. All are absolute, and outside of any container."""

    directory: str | None = None
    configured_directory: str | None = None
    log_directory: str | None = None
    mounts: tuple[str, ...] = ()
    """The mount points at which the store was seen."""
    pid: int | None = None
    """The process that has the member's log open, if `check` does not print it."""
    config_file: str | None = None
    program: str | None = None
    arguments: tuple[str, ...] = ()
    """Those that the program is known to get, if it is etcd itself."""
    account: Account | None = None
    files: tuple[str, ...] = ()
    """Those that etcd reads at its start."""
    key_pairs: tuple[tuple[str, str], ...] = ()
    """The certificates among them, each with its key."""
    scripts: tuple[str, ...] = ()
    """Those that may run etcd with flags of their own."""

    @property
    def log_path(self) -> str:
        return self.log_directory or f"{self.directory}/member/wal"


class Answers:
    """The output of a probe."""

    def __init__(self, output: str = "") -> None:
        head, *sections = re.split(f"(?:^|\n){SECTION}", output)
        self.sections = dict(each.partition("\n")[::2] for each in sections)
        self._lines: defaultdict[str, list[str]] = defaultdict(list)
        for word, _, value in (line.partition(" ") for line in head.splitlines()):
            self._lines[word].append(value.strip())

    def __contains__(self, word: str) -> bool:
        return word in self._lines

    def all(self, word: str) -> list[str]:
        return self._lines.get(word, [])

    def first(self, word: str) -> str | None:
        return next(filter(None, self.all(word)), None)

    def number(self, word: str, place: int = 0) -> int | None:
        found = "".join((self.first(word) or "").split()[place : place + 1])
        return int(found) if found.isdecimal() else None


def probe(machine: Machine, asked: Questions, *, with_release: bool) -> str:
    """The text whose output `Answers` reads."""
    parts = [PROCESS.format(check=machine.commands["check"])]
    if account := asked.account:
        names = {"user": quote(account.user), "group": quote(account.group)}
        parts.append(ACCOUNT.format(**names, groups=join(account.groups)))
    if asked.directory:
        paths = {
            "directory": quote(asked.directory),
            "log_directory": quote(asked.log_directory or ""),
            "configured": quote(asked.configured_directory or asked.directory),
        }
        parts.append(STORE.format(**paths, mounts=join(asked.mounts), head_bytes=HEAD_BYTES))
    parts.append(FILES.format(files=join(asked.files)))
    parts += (KEY_PAIR.format(certificate=quote(a), key=quote(b)) for a, b in asked.key_pairs)
    if asked.program:
        parts.append(PROGRAM.format(program=quote(asked.program)))
    if asked.program and asked.arguments and with_release:
        parts.append(COMMAND_LINE.format(arguments=join(asked.arguments)))
    parts.append(f"! {{ {_mentions_force(machine, asked)}; }} || echo mentions_force")
    if with_release and (version := machine.commands.get("version")):
        parts.append(f"said=$( (\n{version}\n) 2>&1) || echo no_version; set -f")
        parts.append("echo version $said; set +f")
    process = {"pid": asked.pid or 0, "searches": "yes" if machine.form is None else "no"}
    parts.append(RUNNING.format(**process, section=SECTION, head_bytes=HEAD_BYTES))
    if settings := machine.commands.get("settings"):
        parts.append(f"echo '{SECTION}settings'; (\n{settings}\n) 2>/dev/null; echo")
    if asked.config_file:
        file = quote(asked.config_file)
        show = f"echo '{SECTION}config'; head -c {TEXT_BYTES_MAX} {file}"
        parts.append(f"[ ! -r {file} ] || {{ {show}; }}")
    return "\n".join([*parts, "true"])


def guard(machine: Machine, asked: Questions, answers: Answers) -> str:
    """A test that fails if a member has lost its store, or has got `--force-new-cluster`, since a
    probe. It lets a shell repeat the gate's decision after the supervisor has died."""
    tests = []
    if "log" in answers and "database" in answers:
        database = quote(f"{asked.directory}/member/snap/db")
        whole = f'set -- {quote(asked.log_path)}/*.wal; [ -f "$1" ] && [ -s {database} ]'
        tests.append(f"{whole} || {{ echo its store is gone, or is not mounted; exit 1; }}")
    if "mentions_force" not in answers:
        refusal = "echo its configuration would force a new cluster; exit 1"
        tests.append(f"if {_mentions_force(machine, asked)}; then {refusal}; fi")
    return "\n".join(tests)


def mentions_force(script: str) -> bool:
    """Whether a shell text seems to pass `--force-new-cluster`."""
    found = (each[0] for each in re.finditer(FORCE, script, re.IGNORECASE))
    return any(not re.search(SWITCHED_OFF, each, re.IGNORECASE) for each in found)


def _mentions_force(machine: Machine, asked: Questions) -> str:
    return MENTIONS_FORCE.format(
        settings=machine.commands.get("settings") or ":",
        texts=join(filter(None, (asked.config_file, *asked.scripts))),
        bytes_max=TEXT_BYTES_MAX,
        force=quote(FORCE),
        off=quote(SWITCHED_OFF),
    )
