"""Encrypts and decrypts files in the format of age (https://age-encryption.org/v1)."""

from __future__ import annotations

import os
import re
from base64 import b64decode
from contextlib import suppress
from functools import cached_property
from typing import IO, Final

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import joined
from conclave.cluster.settings import age_keys
from conclave.cluster.settings.backups import age_library
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import Layer, Readable, Writable
from conclave.node.storage.snapshot_formats import IDENTITY_HINT

SUFFIX: Final = ".age"
POST_QUANTUM: Final = "mlkem768x25519"
STANZAS: Final = {
    "X25519": "a classic key of age",
    POST_QUANTUM: "a post-quantum key",
    "ssh-ed25519": "an SSH key",
    "ssh-rsa": "an SSH key",
}
"""The kinds of recipients, by their names in a file's header."""


class NoKey(BadRequest):
    """An encrypted file cannot be opened, though it may be intact."""


def encrypt(plain: IO[bytes], target: IO[bytes], recipients: str) -> None:
    """Encrypt a stream to the public keys of `--backup-encrypt-to`. Raises `OSError`."""
    pyrage = age_library()
    try:
        pyrage.encrypt_io(plain, target, age_keys.public_keys(recipients))
    except (pyrage.EncryptError, BadRequest) as error:  # the plugin may be gone
        raise OSError(0, str(error)) from error


class Identity:
    """The private keys in the file of `--identity`. It is read only if a backup needs it."""

    def __init__(self, path: str | None) -> None:
        self.path = path

    def check(self, name: str) -> None:
        """Raise `NoKey` if there is no key for an encrypted file."""
        if not any(self._keys):
            raise NoKey(f"{name} is encrypted", hint=IDENTITY_HINT)

    def decrypt(self, encrypted: Readable, target: Writable, name: str) -> None:
        """Decrypt a file. `name` is for messages.

        Raises:
            NoKey: it is encrypted to another key.
            ConfigError: it is damaged.
        """
        layer = encrypted if isinstance(encrypted, Layer) else Layer(encrypted)
        if "scrypt" in (stanzas := _stanzas_in(layer.start)):
            text = f"{name} is encrypted with a passphrase, for which conclave does not ask"
            raise NoKey(text, hint=_with_age(name, layer.start, None))
        self.check(name)
        pyrage = age_library()
        try:
            pyrage.decrypt_io(layer, target, self._keys.usable)
        except (pyrage.DecryptError, OSError) as error:
            if "No matching keys" in str(error):
                raise self._mismatch(name, layer.start, stanzas) from None
            if isinstance(error, OSError) and error.errno:
                raise
            if re.search("plugin|Unknown age format", str(error)):
                text = f"cannot decrypt {name}: {error}"
                raise NoKey(text, hint=_with_age(name, layer.start, self.path)) from None
            raise ConfigError(f"{name} is corrupt: age: {error}") from error

    def _mismatch(self, name: str, start: bytes, stanzas: set[str]) -> NoKey:
        source = age_keys.name_of_identity(self.path or "")
        kinds = sorted({STANZAS.get(each, "the key of a plugin") for each in stanzas})
        text = f"no key in {source} opens {name}"
        data = {"cause": f"the file is encrypted to {' and '.join(kinds) or 'no known key'}"}
        obstacles = self._keys.obstacles
        if POST_QUANTUM not in stanzas:  # the plugin would not help
            obstacles = [each for each in obstacles if each != age_keys.WITHOUT_PLUGIN]
        if not obstacles:
            hint = "use its private key; after a change of keys, put them all into one file"
            return NoKey(text, hint=hint, data=data)
        hint = _with_age(name, start, self.path)
        if age_keys.WITHOUT_PLUGIN in obstacles:
            hint += f"; or: {age_keys.INSTALL_PLUGIN}"
        text += "".join(f"; one key there is {each}" for each in obstacles)
        return NoKey(text, hint=hint, data=data)

    @cached_property
    def _keys(self) -> age_keys.PrivateKeys:
        try:
            return age_keys.private_keys(self.path) if self.path else age_keys.PrivateKeys([], [])
        except BadRequest as error:
            raise NoKey(error.message, hint=error.advice) from None


def _stanzas_in(start: bytes) -> set[str]:
    """The kinds of recipients in a header. rage adds one with a random name that means nothing."""
    if start.lstrip().startswith(b"-----"):
        with suppress(ValueError):
            start = b64decode(b"".join(start.lstrip().splitlines()[1:-1]))
    found = re.findall(rb"\n-> ([!-~]+)", start.partition(b"\n--- ")[0])
    return {each.decode() for each in found if not each.endswith(b"-grease")}


def _with_age(name: str, start: bytes, identity: str | None) -> str:
    """The command with which age decrypts a file. `name` may be a URL, or have other layers."""
    file, first = "FILE.age", ", after you have downloaded or unpacked it"
    with suppress(OSError):
        if os.path.isfile(name):
            with open(name, "rb") as stream:
                file, first = (name, "") if stream.read(len(start)) == start else (file, first)
    key = ["-i", hinted] if (hinted := age_keys.identity_in_hint(identity)) else []
    plain = f"{os.path.basename(file)}.decrypted"
    return f"{joined(['age', '-d', *key, '-o', plain, file])}  # gives a file to use instead{first}"
