"""Reads the keys of age: the public ones of `--backup-encrypt-to`, and the file of `--identity`.

pyrage knows X25519 and SSH keys. It reaches post-quantum ones through age's program age-plugin-pq.
No message has a part of a key, because a user may have given a private one by mistake.

A key from a pipe is *held* in a file in the caller's memory. The supervisor and its workers open
that file by its path below /proc, so parameters, settings and hints never contain a key.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from functools import cache
from typing import Any, Final, NamedTuple

from conclave import syscalls
from conclave.cluster.model.backup import recipients_in
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import quoted
from conclave.cluster.settings.backups import age_library
from conclave.transport.readable import readable

PLUGIN: Final = "age-plugin-pq"
PLUGIN_S: Final = 10
INSTALL_PLUGIN: Final = f"go install filippo.io/age/extra/{PLUGIN}@latest"
WITHOUT_PLUGIN: Final = (
    f"post-quantum, which the library pyrage cannot use without {PLUGIN} on PATH"
)
NEW_KEY: Final = "age-keygen -pq=false -o key.txt"
FILE_BYTES_MAX: Final = 1 << 20
WRITER_S: Final = 10.0
"""Time for another program to open a named pipe."""
PASSPHRASE_S: Final = 600.0
"""Time for that program to write, because it may ask the user first."""
HELD: Final = re.compile(r"/proc/\d+/fd/\d+")
HELD_NAME: Final = "conclave-identity"
STDIN: Final = ("-", "/dev/stdin", "/dev/fd/0")
PEM: Final = re.compile(r"-----BEGIN ([A-Z ]+)-----.*?-----END \1-----", re.DOTALL)
_from_pipes: Final[dict[tuple[int, int], bytes]] = {}
"""By device and inode, for a program that gives the same pipe to a dry run and to the real one."""


class PrivateKeys(NamedTuple):
    """The content of an identity file."""

    usable: list[Any]
    obstacles: list[str]
    """For each other kind of key in it, the end of the sentence "The key is …"."""


class _NoPrompts:
    """The callbacks that pyrage requires. age-plugin-pq uses none."""

    def _ignore(self, *_: object) -> None:
        return None

    display_message = confirm = request_public_string = request_passphrase = _ignore


def public_keys(text: str) -> list[Any]:
    """The recipients in the value of `--backup-encrypt-to`. Raises `BadRequest`."""
    keys = recipients_in(text)
    if text and not keys:
        raise BadRequest("--backup-encrypt-to has no key", hint="for no encryption, use none")
    recipients = list(map(_public_key, keys))
    if len({each.startswith("age1pq1") for each in keys}) > 1:
        raise BadRequest(
            "--backup-encrypt-to has post-quantum and other keys, which age does not combine",
            hint="use keys of one kind",
        )
    return recipients


def _public_key(key: str) -> Any:
    pyrage = age_library()
    try:
        if key.startswith("ssh-"):
            return pyrage.ssh.Recipient.from_str(key)
        if not re.match(r"age1.+1", key):
            return pyrage.x25519.Recipient.from_str(key)
        if (plugin := (recipient := pyrage.plugin.Recipient.from_str(key)).plugin()) == "pq":
            return pyrage.plugin.RecipientPluginV1(plugin, [recipient], [], _NoPrompts())
    except pyrage.RecipientError:
        raise BadRequest(
            "--backup-encrypt-to requires a public key: age1…, ssh-ed25519 … or ssh-rsa …",
            hint="age-keygen -y KEY_FILE prints it; keep that file on another machine",
        ) from None
    except pyrage.EncryptError:
        raise BadRequest(
            f"the key of --backup-encrypt-to is {WITHOUT_PLUGIN}",
            hint=f"{NEW_KEY}  # for a classic key; or: {INSTALL_PLUGIN}",
        ) from None
    raise BadRequest(f"the key of --backup-encrypt-to is {_of_plugin(plugin)}", hint=NEW_KEY)


def _of_plugin(name: str) -> str:
    return f"for the plugin age-plugin-{name.lower()}, which conclave does not run"


def private_keys(path: str) -> PrivateKeys:
    """The keys in an identity file. As in a password manager's entry, it may have other lines.

    Raises:
        BadRequest: it cannot be read, or has no private key.
    """
    if HELD.fullmatch(path) and not _is_held(path):
        raise BadRequest(
            "the key from the pipe is out of reach: the command that has read it has exited, or "
            "runs in another account or container than the supervisor",
            hint="give --identity again, in the supervisor's account",
        )
    content, name = _read(path), name_of_identity(path)
    if re.match(rb"age-encryption\.org/|\s*-----BEGIN AGE ENCRYPTED", content):
        raise BadRequest(
            f"{name} is encrypted, and conclave does not ask for a passphrase",
            hint=f"use --identity <(age -d {quoted(identity_in_hint(path) or '')})",
        )
    text, keys = content.decode("utf-8-sig", errors="replace"), PrivateKeys([], [])
    blocks = [each[0] for each in PEM.finditer(text)]
    for each in (*blocks, *re.findall(r"(?m)^\s*(AGE-(?:SECRET-KEY|PLUGIN)-\S+)", text)):
        found = _private_key(each)
        (keys.obstacles if isinstance(found, str) else keys.usable).append(found)
    if not (keys.usable or keys.obstacles):
        raise BadRequest(
            f"{name} is not an identity file: it has no private key of age or SSH",
            hint="use the file that age-keygen or ssh-keygen has written, not the public key",
        )
    return keys._replace(obstacles=list(dict.fromkeys(keys.obstacles)))


def _private_key(key: str) -> Any:
    """The identity for pyrage, or one of `obstacles`."""
    import shutil  # few commands need these
    import subprocess

    pyrage = age_library()
    try:
        if key.startswith("-----"):
            return pyrage.ssh.Identity.from_buffer(f"{key}\n".encode())
        if key.startswith("AGE-SECRET-KEY-1"):
            return pyrage.x25519.Identity.from_str(key)
        if (found := re.match(r"AGE-PLUGIN-([\w.+-]{1,40})-1", key)) and found[1] != "PQ":
            return _of_plugin(found[1])
        if not (found or key.startswith("AGE-SECRET-KEY-PQ-1")):
            return "of a kind that the library pyrage does not know"
        if not (plugin := shutil.which(PLUGIN)):
            return WITHOUT_PLUGIN
        if not found:  # the plugin takes its own spelling of the key
            key = subprocess.check_output(
                [plugin, "-identity"],
                input=key,
                text=True,
                stderr=subprocess.DEVNULL,
                timeout=PLUGIN_S,
            )
        identity = pyrage.plugin.Identity.from_str(key.strip())
        return pyrage.plugin.IdentityPluginV1("pq", [identity], _NoPrompts())
    except (OSError, subprocess.SubprocessError):
        return f"post-quantum, and {PLUGIN} has not accepted it"
    except pyrage.IdentityError as error:
        if not key.startswith("-----"):
            return "mistyped or cut off"
        if re.search("decrypted|passphrase", str(error)):
            return "an SSH key with a passphrase, for which conclave does not ask"
        return "not an Ed25519 or RSA key of SSH, the only ones that the library pyrage can use"


def identity_file(given: str | os.PathLike[str]) -> str:
    """The absolute path under which this process and a supervisor can read a user's `--identity`
    any number of times. `-` is stdin. Raises `BadRequest`."""
    path = os.fspath(given)
    if "AGE-SECRET-KEY-" in path.upper() or "PRIVATE KEY-----" in path:
        raise BadRequest("--identity takes the file that has the key, not the key itself")
    if _is_held(path):
        return path
    is_own = path in STDIN or os.path.abspath(path).startswith(("/dev/fd/", "/proc/"))
    if not is_own and (os.path.isfile(path) or not os.path.exists(path)):
        return os.path.abspath(path)
    descriptor = _holding(_read(path))
    return f"/proc/{os.readlink('/proc/self')}/fd/{descriptor}"


def name_of_identity(path: str) -> str:
    """A result of `identity_file` in a message."""
    return "the pipe of --identity" if HELD.fullmatch(path) else path


def identity_in_hint(path: str | None) -> str | None:
    """The same in a command for later, when a held key is gone."""
    return "KEY_FILE" if path and HELD.fullmatch(path) else path or None


def _is_held(path: str) -> bool:
    """Another process may have the pid of an earlier caller by now."""
    with suppress(OSError, ValueError):
        return os.readlink(path).startswith(f"/memfd:{HELD_NAME}")
    return False


@cache
def _holding(content: bytes) -> int:
    """A file in memory. It stays until this process exits."""
    descriptor = syscalls.memfd_create(HELD_NAME)
    os.fchmod(descriptor, 0o600)
    os.write(descriptor, content)
    return descriptor


def _read(path: str) -> bytes:
    name, content = "stdin" if path in STDIN else path, b""
    try:
        descriptor = os.dup(0) if path in STDIN else os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        with open(descriptor, "rb", buffering=0) as file:
            if file.isatty():
                raise BadRequest(
                    "cannot read a key from a terminal", hint="pipe it in, or name a file"
                )
            readable(descriptor, timeout_s=WRITER_S)  # a pipe without a writer is empty
            if path in STDIN and not readable(descriptor, timeout_s=PASSPHRASE_S):
                raise TimeoutError
            while (piece := file.read(FILE_BYTES_MAX)) != b"" and len(content) <= FILE_BYTES_MAX:
                if piece is None and not readable(descriptor, timeout_s=PASSPHRASE_S):
                    raise TimeoutError
                content += piece or b""
            found = os.fstat(descriptor)
            is_pipe = os.readlink(f"/proc/self/fd/{descriptor}").startswith("pipe:")
    except OSError as error:
        reason = error.strerror or "timed out"
        raise BadRequest(f"cannot read {name}: {reason}", hint="check --identity") from None
    if len(content) > FILE_BYTES_MAX:
        raise BadRequest(f"{name} is too large for an identity file", hint="check --identity")
    if is_pipe:
        content = _from_pipes.setdefault((found.st_dev, found.st_ino), content)
    if not content:
        raise BadRequest(f"--identity: {name} is empty", hint="check the program that writes it")
    return content
