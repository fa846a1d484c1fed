"""Applies ETCD_ROOT_PASSWORD in the container image: a thread of the member creates the user `root`
and enables authentication.

All members of a cluster do this at once, so each step can be repeated. The attempts end when the
login succeeds, or when root already has a different password.
"""

from __future__ import annotations

import time
from contextlib import suppress
from threading import Thread

from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.etcd.journal import Journal

PAUSE_S = 0.1


def start_enabling(endpoint: str, password: str, journal: Journal) -> None:
    """Work in the background until authentication is enabled. That needs a quorum."""
    journal.write(
        "info", "ETCD_ROOT_PASSWORD is set: clients are blocked until authentication is enabled"
    )
    Thread(target=_enable, args=(endpoint, password, journal), daemon=True).start()


def _enable(endpoint: str, password: str, journal: Journal) -> None:
    while True:
        with suppress(ClientError), EtcdClient([endpoint]) as client:
            try:
                client.log_in("root", password)
            except CallFailed as error:
                if "authentication failed" in error.text:
                    text = (
                        "ETCD_ROOT_PASSWORD has no effect: the etcd user 'root' already has a "
                        "different password"
                    )
                    journal.write("warn", text, {"hint": "etcdctl user passwd root"})
                    return
                if "authentication is not enabled" in error.text:
                    _create_root(client, password)
            else:
                journal.write("info", "authentication is enabled with ETCD_ROOT_PASSWORD")
                return
        time.sleep(PAUSE_S)


def _create_root(client: EtcdClient, password: str) -> None:
    try:
        client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password=password))
    except CallFailed:  # the user exists, perhaps with another password
        change = rpc.AuthUserChangePasswordRequest(name="root", password=password)
        client.change_auth("UserChangePassword", change)
    client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    client.change_auth("AuthEnable", rpc.AuthEnableRequest())
