"""The data directory of one member that `conclave-etcd` runs.

    NAME.etcd/member/       the same name as in etcd, so that scripts which delete it work
      conclave.json         the identity of the member, written before all other files
      conclave.lock         locked by the member's process
      db  db.mark  …        the store
      snap                  after a conversion: a file that keeps etcd from starting here
      staged/  removed/     a new store, and the data that was set aside (`procedures.replacement`)

As in etcd, a member with data takes its identity from here, and ignores the flags about the initial
cluster.
"""

from __future__ import annotations

import os
import pwd
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from shlex import quote
from typing import Any

from conclave.cluster.host.places import parse_json, write_json
from conclave.cluster.model.hints import command, either
from conclave.node.flags.errors import Refused
from conclave.node.peers.addresses import address_of
from conclave.tools.etcd.identity import ClusterIdentity, InitialMember
from conclave.transport.claim import Claim, Claimed
from conclave.transport.mesh.route import is_port, split_tls

FORMAT = 2
UNFINISHED = "converting"
"""`conclave-etcd convert` builds the directory `member` in here."""
HELD_SECONDS_MAX = 5.0
"""Time to wait for the lock of the directory. A killed process may need a moment to end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The content of conclave.json: the IDs of member and cluster, and how the member began."""

    identity: ClusterIdentity
    join: bool
    """Whether it was added to a running cluster."""
    served: bool = False
    """Whether it has served clients. From then on, an empty database means lost data."""
    format: int = FORMAT
    """Of the file that was read. `save` writes the present one."""


class DataDirectory:
    """The data directory of one member."""

    def __init__(self, directory: Path) -> None:
        """`lock` creates the files, not this constructor."""
        self.directory = directory
        self._member = directory / "member"
        self._record = self._member / "conclave.json"
        self._claim: Claim | None = None

    @property
    def member(self) -> Path:
        """The directory with all files of the member."""
        return self._member

    @property
    def database(self) -> Path:
        """The path of the store."""
        return self._member / "db"

    @property
    def is_of_etcd(self) -> bool:
        """Whether a real etcd has kept its data here."""
        return (self._member / "wal").exists() or (self._member / "snap").is_dir()

    @property
    def is_being_replaced(self) -> bool:
        """Whether a new store waits to take the place of the old data."""
        return any((self._member / name).exists() for name in ("building", "staged"))

    @contextmanager
    def naming_its_owner(self) -> Iterator[None]:
        """Turn a block's PermissionError into Refused, if another account's directory causes it."""
        try:
            yield
        except PermissionError as error:
            denied = Path(os.path.abspath(error.filename or "/"))
            if not denied.is_relative_to(os.path.abspath(self.directory)):
                raise
            nearest = next(each for each in (denied, *denied.parents) if os.path.exists(each))
            owner = nearest.stat().st_uid
            if owner == os.geteuid() or not os.path.exists(self.directory):
                raise
            raise Refused(
                f"data directory {self.directory} belongs to the user {_user_name(owner)}",
                "run conclave-etcd as that user, or use another --data-dir. To take it over: "
                f"sudo chown -R {os.geteuid()} {quote(str(self.directory.resolve()))}",
            ) from error

    def lock(self) -> None:
        """Create the directory if needed, and lock it until this process ends.

        Raises:
            Refused: the directory belongs to another program, or its member runs.
            OSError: the directory cannot be used.
        """
        with self.naming_its_owner():
            self._lock()

    def _lock(self) -> None:
        self._refuse_others()
        for directory in (self.directory, self._member):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        until = time.monotonic() + HELD_SECONDS_MAX
        while self._claim is None:
            try:
                self._claim = Claim(str(self._member / "conclave.lock"))
            except Claimed as error:
                if time.monotonic() > until:
                    raise Refused(
                        f"data directory {self.directory} is in use by process {error.holder}",
                        "use another --data-dir, or stop that process (possibly in a container)",
                    ) from error
                time.sleep(0.01)

    def load(self) -> Record | None:
        """Return the record; None = the directory is new.

        Raises:
            Refused: the record cannot be read.
        """
        try:
            with self.naming_its_owner():
                document = parse_json(self._record.read_bytes())
            if document.get("format", 0) > FORMAT:
                raise Refused(f"{self._record} was written by a newer release of conclave")
            return Record(
                identity=_read_identity(document["founding"]),
                join=bool(document["join"]),
                served=bool(document["served"]),
                format=document.get("format", 0),
            )
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise Refused(
                f"{self._record} is corrupt: {error}",
                "restore the file, or remove the directory if you do not need its data",
            ) from error

    def save(self, record: Record) -> None:
        """Write the record atomically."""
        write_json(self._record, _document(record))

    def _refuse_others(self) -> None:
        """Refuse a directory that another program uses. `procedures.start` handles etcd's."""
        if (self.directory / UNFINISHED).exists() and not self._member.exists():
            raise Refused(
                f"the conversion into data directory {self.directory} has not finished",
                "wait for conclave-etcd convert, or run it again with a new directory as --to",
            )
        if (self.directory / "cluster.json").exists():
            raise Refused(
                f"data directory {self.directory} belongs to a `conclave up` cluster",
                str(either(command("up", data=str(self.directory)), "use another --data-dir")),
            )


def former_peer_port(directory: Path) -> int:
    """Return the peer port that the member advertised before; 0 = not known.

    Raises:
        Refused: the record of the directory cannot be read.
    """
    record = DataDirectory(directory).load()
    if record is None:
        return 0
    own = next(each for each in record.identity.members if each.id == record.identity.member_id)
    address = split_tls(address_of(own.peer_urls))[1]
    return int(address.rpartition(":")[2]) if is_port(address) else 0


def _user_name(uid: int) -> str:
    with suppress(KeyError):
        return pwd.getpwuid(uid).pw_name
    return str(uid)


def _document(record: Record) -> dict[str, Any]:
    identity = record.identity
    return {
        "format": FORMAT,
        "join": record.join,
        "served": record.served,
        "founding": {
            "cluster_id": f"{identity.cluster_id:x}",
            "member_id": f"{identity.member_id:x}",
            "origin": f"{identity.origin:x}",
            "members": [
                {"id": f"{each.id:x}", "name": each.name, "peer_urls": list(each.peer_urls)}
                for each in identity.members
            ],
        },
    }


def _read_identity(document: dict[str, Any]) -> ClusterIdentity:
    """Raises ValueError, KeyError, TypeError or AttributeError if the document is invalid."""
    identity = ClusterIdentity(
        int(document["cluster_id"], 16),
        int(document["member_id"], 16),
        tuple(
            InitialMember(
                int(each["id"], 16), str(each["name"]), tuple(map(str, each["peer_urls"]))
            )
            for each in document["members"]
        ),
        int(document.get("origin", "0"), 16),
    )
    if identity.member_id not in {member.id for member in identity.members}:
        raise ValueError("the local member is missing from the member list")
    return identity
