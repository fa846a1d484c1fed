"""One cluster as an operation sees it: its files, and its status if it runs."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

from conclave.cluster.client.etcd_access import open_client
from conclave.cluster.engine.external.description import described_in
from conclave.cluster.host.accounts import is_trusted
from conclave.cluster.model.document import NodeDocument, StatusDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.hints import command
from conclave.cluster.model.names import node_number
from conclave.cluster.resources.ports import recall
from conclave.cluster.resources.scratch import disk_refusal
from conclave.cluster.settings.config import ClusterPaths, load
from conclave.cluster.stores.contents.readings import Readings
from conclave.cluster.stores.formats.interface import Changing, Stores
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.errors import ConfigError
from conclave.store.errors import StoreError


class Site:
    """A data directory with its settings."""

    def __init__(self, data: Path, status: StatusDocument | None = None, token: str = "") -> None:
        """`token` is the supervisor's.

        Raises:
            Conflict: `cluster.json` is missing or corrupt.
        """
        self.paths = ClusterPaths(data, Path())
        found = load(self.paths.config)
        if found is None:
            raise Conflict(f"{self.paths.config} is missing", hint="put the file back")
        self.config, self.identity = found
        self.connected = described_in(self.config) if self.config.is_connected else None
        """The supervisor has copied the stores of such a cluster into the nodes' directories."""
        if self.connected:
            self.identity = self.connected.identity()
        self.status = status
        self.token = token
        self.readings = Readings()

    @cached_property
    def stores(self) -> Stores:
        """The stores of its engine. Only that engine's libraries are loaded."""
        if self.config.engine == "conclave":
            from conclave.cluster.stores.formats.own import OwnStores

            return OwnStores()
        from conclave.cluster.stores.formats.etcd import EtcdStores

        if self.connected:
            urls = {each.name: each.peer_url for each in self.connected.members}
            return EtcdStores(self.connected.etcd_path, urls)
        program = self.config.etcd_path
        if self.status is not None and is_trusted(self.paths.data.stat().st_uid):
            running = self.status.get("etcd", "")  # the supervisor may have another PATH
            if os.path.exists(running):
                program = running
        ports = recall(self.paths.peer_ports)
        if ports is None:
            raise Conflict(f"{self.paths.peer_ports} is missing", hint=command("up"))
        host, names = self.config.host, self.identity.names
        return EtcdStores(
            program, {name: f"http://{host}:{ports[node_number(name) - 1]}" for name in names}
        )

    def node(self, name: str) -> NodeDocument | None:
        """The status of a node; None = the cluster is stopped."""
        rows = self.status["nodes"] if self.status else ()
        return next((row for row in rows if row["name"] == name), None)

    def connect(self, node: NodeDocument, timeout_s: float) -> EtcdClient:
        """A client of one running node."""
        assert self.status is not None
        return open_client(self.status, [node["client"]], token=self.token, timeout_s=timeout_s)

    @contextmanager
    def explaining(self) -> Iterator[None]:
        """Turn the errors of files and stores into a `ClusterError`."""
        try:
            yield
        except ConfigError as error:
            raise BadRequest(str(error), hint="use another backup") from error
        except Changing as error:
            text = f"cannot copy {error}, because its node keeps writing"
            raise Conflict(text, hint=command("status")) from error
        except StoreError as error:
            raise Conflict(str(error), hint=command("doctor")) from error
        except OSError as error:
            raise disk_refusal(error, self.paths) from error
