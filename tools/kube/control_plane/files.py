"""The files of a control plane, in the folder `kube` below the cluster's directory.

    ca.crt ca.key                  the CA; it also signs certificate requests in Kubernetes
    server.crt server.key          of API server, controller manager and scheduler; valid for
                                   loopback and `API_NAMES`
    accounts.crt accounts.key      sign the tokens of service accounts
    front-proxy-ca.crt             the authority of front-proxy.crt and .key, with which the API
                                   server passes requests on to aggregated APIs
    tokens.csv                     the API server's list of users
    port                           of the API server, written when it starts
    kubeconfig                     for kubectl; it belongs to the user, who may change it
    programs.kubeconfig            for the user's programs that conclave starts
    controller-manager.kubeconfig, scheduler.kubeconfig
    egress.yaml egress.sock        the proxy through which the API server makes its connections
    stand-ins/NAME/                the files and the socket of a running stand-in
    stand-ins/NAME.json            how its last start differed from a pod's
    stand-ins/NAME.failures        the destinations that it could not reach
    routers/ADDRESS                the socket that takes the IP packets for a stand-in
    volumes/                       the writable volumes of stand-ins, and the logs of pods
    images.json                    the programs that stand in for images
    chosen.json                    options that the next `kube up` remembers
    admin.token                    the admin's token, for the probe of the API server

All are private. Certificates and tokens are made once and used again, like the cluster's data. The
other files are written at each start, except `kubeconfig`, in which only the port is changed.
"""

from __future__ import annotations

import csv
import secrets
from pathlib import Path
from typing import Final

from conclave.atomic_file import replacing
from conclave.cluster.host.accounts import check_may_write
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint, command, joined, then
from conclave.cluster.settings.certificate import (
    LOCAL_NAMES,
    Authority,
    certificate_pem,
    key_pem,
    pair_files,
    write_folder,
)
from conclave.cluster.settings.variables import KUBE_FOLDER, PROGRAMS_KUBECONFIG
from conclave.tools.kube.control_plane.part import CLIENTS

ADMIN: Final = "admin"
MASTERS: Final = "system:masters"
"""The group that may do everything."""
SERVICE_RANGE: Final = "10.0.0.0/16"
"""Addresses of services in Kubernetes. No packet for them leaves a stand-in."""
FRONT_PROXY: Final = "front-proxy-client"
"""The name in the API server's certificate for aggregated APIs."""
CUT_OFF: Final = "cut-off"
"""With this file in its directory, a stand-in reaches nothing, but still serves its webhooks."""
API_NAMES: Final = (
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "10.0.0.1",
)


class PlaneFiles:
    """Paths and tokens of one control plane.

    Args:
        directory: the data directory of the cluster.
    """

    def __init__(self, directory: Path) -> None:
        self.folder = directory / KUBE_FOLDER
        self.kubeconfig = self.folder / "kubeconfig"
        self.programs_kubeconfig = self.folder / PROGRAMS_KUBECONFIG
        self.stand_ins = self.folder / "stand-ins"
        self.routers = self.folder / "routers"
        self.volumes = self.folder / "volumes"
        self.images = self.folder / "images.json"

    def of_pod(self, stand_in: str) -> Path:
        """The directory for the files that end with a stand-in's pod."""
        return self.volumes / "pods" / stand_in

    def path(self, name: str) -> str:
        """The path of a file, for an argument."""
        return str(self.folder / name)

    def part_config(self, part: str) -> Path:
        """The kubeconfig of a part."""
        return self.folder / f"{part}.kubeconfig"

    def prepare(self, cluster: str) -> None:
        """Make certificates, keys and tokens, unless they exist.

        Raises:
            OSError: they cannot be written.
        """
        check_may_write(self.folder)
        if not self.folder.exists():
            self._make_folder(cluster)
        if not (self.folder / "front-proxy-ca.crt").exists():  # an existing directory may lack it
            # A separate CA, because the holder of this certificate may act as any user.
            authority = Authority(f"conclave {cluster} front proxy")
            for name, content in pair_files("front-proxy", *authority.client(FRONT_PROXY)).items():
                self.write(name, content)
            self.write("front-proxy-ca.crt", certificate_pem(authority.certificate))

    def _make_folder(self, cluster: str) -> None:
        authority = Authority(f"conclave {cluster} kubernetes")
        write_folder(
            self.folder,
            {
                **pair_files("ca", authority.certificate, key_pem(authority.key)),
                **pair_files(
                    "server", *authority.server("kube-apiserver", (*LOCAL_NAMES, *API_NAMES))
                ),
                **pair_files("accounts", *authority.client("service accounts")),
                "tokens.csv": _new_tokens().encode(),
            },
        )

    def read_port(self) -> int:
        """The port of the API server; 0 = none has started here."""
        try:
            return int((self.folder / "port").read_text())
        except (FileNotFoundError, ValueError):
            return 0

    def write_port(self, port: int) -> None:
        """Store the port of the API server."""
        self.write("port", f"{port}\n".encode())

    def write(self, name: str, content: bytes) -> None:
        """Write a private file, or replace it."""
        check_may_write(self.folder)
        with replacing(self.folder / name) as file:
            file.write(content)

    def token_file(self, user: str) -> str:
        """The path of a file that has only the token of a user. It is written again."""
        name = f"{user}.token"
        self.write(name, self.token(user).encode())
        return self.path(name)

    def token(self, user: str) -> str:
        """The token of a user.

        Raises:
            Conflict: the file was changed.
            OSError: it cannot be read.
        """
        path = self.folder / "tokens.csv"
        with open(path, encoding="utf-8", errors="replace") as file:
            tokens = {row[1]: row[0] for row in csv.reader(file) if len(row) > 1}
        if user not in tokens:
            delete = joined(["rm", "-r", str(self.folder)])
            raise Conflict(
                f"{path} has no token for {user}",
                hint=then(Hint(command("kube.down"), f", {delete}"), command("kube.up")),
            )
        return tokens[user]


def _new_tokens() -> str:
    """One line for each user: token, name, number, groups."""
    users = (ADMIN, *(part.user for part in CLIENTS))
    return "".join(
        f"{secrets.token_hex(16)},{user},{number},{MASTERS}\n"
        for number, user in enumerate(users, 1)
    )
