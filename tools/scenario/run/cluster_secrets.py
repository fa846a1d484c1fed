"""Reads the secrets that no file names: inherited credentials, a cluster's tokens, and Secrets.

A program may copy them into its log or into another object.
"""

from __future__ import annotations

import json
import os
from base64 import b64decode
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.kubernetes.protobuf import MAGIC, Fields
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.tools.api.kv import KeyValues
from conclave.tools.api.watcher import Watcher
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.plane import part_names
from conclave.tools.kube.idle.access import OBJECTS
from conclave.tools.scenario.secret.fields import Named
from conclave.tools.scenario.secret.hiding import Secrets
from conclave.tools.scenario.secret.keys import CREDENTIAL_NAME
from conclave.tools.scenario.secret.names import built_in_names, defined_names

SECRETS: Final = f"{OBJECTS}secrets/".encode()
DEFINITIONS: Final = f"{OBJECTS}apiextensions.k8s.io/customresourcedefinitions/".encode()
HELM_RELEASE: Final = b"/sh.helm.release.v1."
"""Such a Secret is a large archive, which no program prints."""
READ_S: Final = 5.0


class SecretWatch:
    """Follows the secrets of a cluster during a drill, whose steps may replace or delete some.

    Args:
        known: the secrets of the drill itself.
    """

    def __init__(self, client: ClusterClient, known: Secrets) -> None:
        self._client = client
        self._known = known | credentials_of(client)
        self._watched = Secrets()
        """Only the watch's thread changes this attribute."""
        self._watcher: Watcher | None = None

    def start(self) -> None:
        """Begin to follow the Secrets, if the cluster has a control plane by now."""
        with suppress(ClusterError):
            if part_names(self._client.status()):
                self._watcher = KeyValues(self._client).watch(prefix=SECRETS)
                Thread(target=self._follow, args=[self._watcher], daemon=True).start()
                self.read_again()

    def read_again(self) -> None:
        """Read all Secrets, because a compaction or a fault may have ended the watch."""
        if self._watcher is not None:
            self._known |= credentials_of(self._client) | read_secrets(self._client)

    def close(self) -> None:
        """End the watch."""
        if self._watcher is not None:
            self._watcher.close()

    def secrets(self) -> Secrets:
        """Return the secrets that are known so far."""
        return self._known | self._watched

    def _follow(self, watcher: Watcher) -> None:
        with suppress(ClusterError):
            while True:
                with suppress(WaitTimeout):
                    for change in watcher:
                        self._watched |= secrets_in([(change.key, change.value or b"{}")])
                    return


def inherited_credentials() -> Secrets:
    """Return the credentials in the environment of this process."""
    found = {(name, value) for name, value in os.environ.items() if CREDENTIAL_NAME.search(name)}
    _, _, password = os.environ.get("ETCDCTL_USER", "").partition(":")
    return Secrets(values=frozenset({*found, ("password", password)}))


def credentials_of(client: ClusterClient) -> Secrets:
    """Return the supervisor's token, a target's password, and the tokens of a control plane."""
    found = set[Named]()
    with suppress(ClusterError, OSError):  # the cluster has ended, or has no control plane
        found.add(("token", client.token()["token"]))
        if login := client.login():
            found.add(("password", login[1]))
        users = PlaneFiles(Path(client.status()["directory"])).folder / "tokens.csv"
        found.update(("token", line.partition(",")[0]) for line in users.read_text().splitlines())
    return Secrets(values=frozenset(found))


def secrets_now(client: ClusterClient) -> Secrets:
    """Return the credentials of a cluster, and the Secrets that its control plane has now."""
    secrets = credentials_of(client)
    with suppress(ClusterError):  # the cluster has ended
        if part_names(client.status()):
            secrets |= read_secrets(client)
    return secrets


def read_secrets(client: ClusterClient) -> Secrets:
    """Return the values of the Secrets that a control plane has now; none if etcd is down."""
    with suppress(ClusterError):
        return secrets_in(KeyValues(client).get_prefix(OBJECTS, timeout=READ_S).items())
    return Secrets()


def secrets_in(stored: Iterable[tuple[bytes, bytes]]) -> Secrets:
    """Return the values of the Secrets and the public names in etcd's keys and values. Pure."""
    values, names, api_names = set[Named](), set[str](), set(built_in_names())
    for key, value in stored:
        names.add(key.rpartition(b"/")[2].decode(errors="replace"))
        plural_or_group = key.decode(errors="replace").removeprefix(OBJECTS).partition("/")[0]
        api_names.add(plural_or_group)
        if key.startswith(DEFINITIONS):
            api_names |= defined_names(value)
        if key.startswith(SECRETS) and HELM_RELEASE not in key:
            with suppress(ValueError):  # it is encrypted
                data = _data_of(value).items()
                values.update((name, it.decode(errors="surrogateescape")) for name, it in data)
    return Secrets(
        values=frozenset(values), object_names=frozenset(names), api_names=frozenset(api_names)
    )


def _data_of(secret: bytes) -> dict[str, bytes]:
    if not secret.startswith(MAGIC):
        data = json.loads(secret).get("data") or {}
        return {name: b64decode(value or "") for name, value in data.items()}
    # Field 2 of the envelope is the object, and field 2 of a Secret is its data.
    entries = Fields(secret.removeprefix(MAGIC)).message(2).items(2)
    return {each.text(1): bytes(each.raw(2)) for each in map(Fields, entries)}
