"""How a job reaches the members: with the rights of the supervisor, or with those of a user."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from conclave.cluster.model.document import StatusDocument

if TYPE_CHECKING:
    from conclave.node.client.etcd_client import EtcdClient
    from conclave.transport.tls import ClientFiles


@dataclass(frozen=True, slots=True)
class Access:
    """The first argument of each job. It has a status, endpoints, or a stopped cluster's data."""

    status: StatusDocument | None = None
    """That of the running cluster; None = there is no supervisor."""
    token: str = ""
    """The supervisor's, which permits every request."""
    login: tuple[str, str] | None = None
    """The caller's etcd user and password. They replace the supervisor's rights."""
    cluster_login: tuple[str, str] | None = None
    """The supervisor's user of a real etcd. It gets a token if there is none, or it has expired."""
    endpoints: Sequence[str] = ()
    """Those that the user has named instead of a cluster."""
    stopped: Path | None = None
    """The data directory of a cluster that does not run."""
    tls: ClientFiles | None = None
    """None = the cluster's certificates."""
    timeout_s: float = 5.0
    """Of each request."""

    @property
    def running(self) -> StatusDocument:
        """The status, for a job that only a supervisor runs."""
        assert self.status is not None
        return self.status

    @property
    def data(self) -> Path:
        """The cluster's data directory."""
        return self.stopped or Path(self.running["directory"])

    def open(self, endpoints: Sequence[str], token: str) -> EtcdClient:
        """A client of some members."""
        from conclave.cluster.client.permission import client_for  # loads etcd's messages
        from conclave.cluster.settings.tls import files_of

        tls = self.tls or (files_of(self.status) if self.status else None)
        access = {"token": token, "login": self.login or self.cluster_login}
        return client_for(self.status, endpoints, timeout_s=self.timeout_s, tls=tls, **access)

    @contextmanager
    def logged_in(self, endpoints: Sequence[str]) -> Iterator[EtcdClient]:
        """A client with the user's or else the supervisor's rights. Raises `ClientError`."""
        with self.open(endpoints, self.token) as client:
            if login := self.login or (None if self.token else self.cluster_login):
                client.log_in(*login)
            yield client

    def as_owner(self, endpoints: Sequence[str]) -> AbstractContextManager[EtcdClient]:
        """A client for maintenance. conclave's nodes need no user for it."""
        needs_user = self.running["engine"] == "etcd"
        return (self if needs_user else replace(self, login=None)).logged_in(endpoints)
