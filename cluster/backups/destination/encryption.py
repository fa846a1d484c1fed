"""Encrypts and decrypts files in the format of age (https://age-encryption.org/v1)."""

from __future__ import annotations

from functools import cached_property
from typing import IO, Any, Final

from conclave.cluster.engine.snapshot_input import IDENTITY_HINT
from conclave.cluster.model.backup import recipients_in
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.backups import age_library
from conclave.node.errors import ConfigError
from conclave.transport.text_file import BadText, read_text

SUFFIX: Final = ".age"


class NoKey(BadRequest):
    """An encrypted file cannot be opened, though it may be intact."""


def encrypt(plain: IO[bytes], target: IO[bytes], recipients: str) -> None:
    """Encrypt a stream to the public keys of `--backup-encrypt-to`. Raises `OSError`."""
    pyrage = age_library()
    keys = [pyrage.x25519.Recipient.from_str(each) for each in recipients_in(recipients)]
    try:
        pyrage.encrypt_io(plain, target, keys)
    except pyrage.EncryptError as error:
        raise OSError(0, str(error)) from error


class Identity:
    """The private keys in the file of `--identity`. It is read only if a backup needs it."""

    def __init__(self, path: str | None) -> None:
        self.path = path

    def check(self, name: str) -> None:
        """Raise `NoKey` if there is no key for an encrypted file."""
        if not self._keys:
            raise NoKey(f"{name} is encrypted", hint=IDENTITY_HINT)

    def decrypt(self, encrypted: IO[bytes], target: IO[bytes], name: str) -> None:
        """Decrypt a file. `name` is for messages.

        Raises:
            NoKey: it is encrypted to another key.
            ConfigError: it is damaged.
        """
        pyrage = age_library()
        self.check(name)
        try:
            pyrage.decrypt_io(encrypted, target, self._keys)
        except (pyrage.DecryptError, OSError) as error:
            if "No matching keys" in str(error):
                raise NoKey(
                    f"no key in {self.path} opens {name}",
                    hint="use its private key; after a change of keys, put them all into one file",
                ) from None
            if isinstance(error, OSError) and error.errno:
                raise
            raise ConfigError(f"{name} is corrupt: age: {error}") from error

    @cached_property
    def _keys(self) -> list[Any]:
        """No message has a line of the file, because it may be a damaged key."""
        if not self.path:
            return []
        pyrage = age_library()
        try:
            lines = [line.strip() for line in read_text(self.path).splitlines()]
            keys = [line for line in lines if line and not line.startswith("#")]
            return [pyrage.x25519.Identity.from_str(each) for each in keys or [""]]
        except OSError as error:
            raise NoKey(f"cannot read {self.path}: {error.strerror}", hint=IDENTITY_HINT) from None
        except BadText as error:
            raise NoKey(error.message, hint=error.hint) from None
        except pyrage.IdentityError:
            raise NoKey(
                f"{self.path} is not an identity file: expected lines with AGE-SECRET-KEY-1…",
                hint="use the file of age-keygen; age -d removes a passphrase from it",
            ) from None
