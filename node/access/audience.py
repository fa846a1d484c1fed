"""Decides by its connection whether a client may use a port.

    client                                  admitted
    the owner, root, a service's account    always
    a container of this machine             always, at the addresses of --listen
    another account of this machine         with `accounts`, or while users are required
    another machine                         as `machines` says

The *owner* is the account of the process that listens. A service may change its account, as
PostgreSQL does when root starts it. Any process of that account could control the service, so all
are admitted while it runs.
"""

from __future__ import annotations

import asyncio
import os
from typing import Final, Literal, NamedTuple

import msgspec

from conclave.node.faults.service_sockets import accounts_below
from conclave.transport.guest_network import is_on_this_machine, is_own_address, is_program_here
from conclave.transport.local_socket import TCP_LISTEN, find_socket

OTHER_ACCOUNT: Final = "another account"
UNKNOWN_ACCOUNT: Final = "unknown account"
OTHER_MACHINE: Final = "another machine"
OWNER_ONLY: Final = (
    "this conclave cluster admits only its owner and root; to admit all accounts of this machine, "
    "the owner can run `conclave down`, then `conclave up --share`, or enable authentication"
)
Machines = Literal["all", "with-users", "none"]


class Objection(NamedTuple):
    """Why a client is not admitted."""

    cause: str
    """A label for the metrics and the log."""
    text: str
    ends_with_users: bool = True
    """The client is admitted while authentication is enabled."""


class Audience(msgspec.Struct, frozen=True, kw_only=True):
    """The clients that a port admits. The default is that of etcd: all."""

    accounts: bool = True
    """All accounts of this machine are admitted."""
    machines: Machines = "all"
    supervisor: int = 0
    """The process whose descendants are the cluster's services; 0 = there is none."""

    def objection(self, connection: asyncio.BaseTransport) -> Objection | None:
        """Check a new connection; None = it is admitted."""
        if self.accounts and self.machines == "all":
            return None
        client = connection.get_extra_info("peername")
        here = connection.get_extra_info("sockname")
        if client is None or here is None:  # reset, but its request can still be read
            return self._unknown("the client has reset its connection")
        if not self.accounts:
            try:
                found = find_socket(client, here)
            except OSError as error:
                return self._unknown(error.strerror or str(error))
            # A closed socket has the user ID 0, and a listener may have taken over its address.
            if found and found.inode and found.state != TCP_LISTEN:
                return self._check_account(found.uid)
            # A local client may take any own address, such as that of a container bridge.
            host = f"{client[0]}%{client[3]}" if len(client) > 2 and client[3] else client[0]
            if (
                found
                or is_program_here(client[0], here[0])
                or is_own_address(host, if_unknown=True)
            ):
                return self._unknown("the client closed its socket before it was accepted")
        if self.machines == "all" or is_on_this_machine(client[0], here[0]):
            return None
        if self.machines == "none":
            text = "this address only accepts connections from containers"
            return Objection(OTHER_MACHINE, text, ends_with_users=False)
        text = "remote clients require authentication or client certificates"
        return Objection(OTHER_MACHINE, text)

    def _check_account(self, uid: int) -> Objection | None:
        if uid == 0 or uid == os.geteuid():
            return None
        if self.supervisor and uid in accounts_below(self.supervisor):
            return None
        return Objection(OTHER_ACCOUNT, f"user ID {uid} is refused: {OWNER_ONLY}")

    def _unknown(self, reason: str) -> Objection:
        text = f"cannot check the client's account: {reason}; {OWNER_ONLY}"
        return Objection(UNKNOWN_ACCOUNT, text, ends_with_users=self.machines != "none")


EVERYONE: Final = Audience()
