"""What a restore of keys is asked to do, and the command line that asks for the same. Pure."""

from __future__ import annotations

import msgspec

from conclave.cluster.kubernetes.layout import DEFAULT_PREFIX, NAMESPACES, Layout
from conclave.cluster.methods.data import RestoreKeys
from conclave.cluster.model.hints import joined
from conclave.node.machine.interval import prefix_range


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """The keys and their source."""

    key: bytes
    """With `namespace` or `kinds`, the name of an object; b"" = all."""
    prefix: bool = False
    namespace: str = ""
    kinds: tuple[str, ...] = ()
    etcd_prefix: str = DEFAULT_PREFIX
    revision: int = 0
    """The keys return to this revision of the cluster, or of the snapshot; 0 = the snapshot's."""
    snapshot: str = ""
    history: str | None = None
    """The ID of one history in `snapshot`."""
    until: int = 0
    """Keys that have changed after this revision of the cluster stay; 0 = the newest."""
    planned_at: int = 0
    """The plan compares the source with this revision of the cluster; 0 = the newest."""
    copy: str = ""
    """The file to read instead of `snapshot`, which then only names it."""
    identity: str = ""
    """The file with the key for `snapshot`."""
    delete_extras: bool = False
    skip_hash_check: bool = False
    connection: tuple[str, ...] = ()
    """The options with which a command reaches the same cluster. They have no password."""

    @property
    def layout(self) -> Layout:
        return Layout.at(self.etcd_prefix)

    @property
    def selects_objects(self) -> bool:
        """Whether it names Kubernetes' objects instead of keys."""
        return bool(self.namespace or self.kinds)

    @property
    def name(self) -> str:
        """`key` as text."""
        return self.key.decode(errors="surrogateescape")

    @property
    def range(self) -> tuple[bytes, bytes]:
        """`key` and `range_end` for etcd's API. For objects, some key under their prefix."""
        if self.selects_objects:
            return self.layout.key(NAMESPACES, self.namespace), b""
        return prefix_range(self.key) if self.prefix else (self.key, b"")

    def command(self, *options: str, **changes: object) -> str:
        """The command line of this request, with other values for some fields."""
        own = msgspec.structs.replace(self, **changes)
        words = ["--prefix"] if own.prefix else []
        if own.selects_objects:
            words += ["--namespace", own.namespace] if own.namespace else []
            words += [f"--kind={kind}" for kind in own.kinds]
            is_default = own.layout == Layout.at(DEFAULT_PREFIX)
            words += [] if is_default else ["--etcd-prefix", own.etcd_prefix]
        for name, value in (("from", own.snapshot), ("rev", own.revision), ("until", own.until)):
            words += [f"--{name}", str(value)] if value else []
        words += ["--history", own.history] if own.snapshot and own.history else []
        words += ["--delete-extras"] if own.delete_extras else []
        words += ["--identity", own.identity] if own.snapshot and own.identity else []
        words += ["--skip-hash-check"] if own.snapshot and own.skip_hash_check else []
        return own.key_command("restore", *words, *options)

    def for_namespace(self, name: str, layout: Layout) -> str:
        """The command that restores a namespace as it was before its deletion."""
        prefix = layout.prefix.decode(errors="surrogateescape").rstrip("/") or "/"
        whole = {"key": b"", "prefix": False, "revision": 0, "until": 0, "delete_extras": False}
        return self.command(namespace=name, kinds=(), etcd_prefix=prefix, **whole)

    def for_objects(self, namespace: str, kinds: tuple[str, ...]) -> str:
        """The command that restores other objects from the same source."""
        return self.command(key=b"", namespace=namespace, kinds=kinds, until=0, delete_extras=False)

    def for_key(self, key: bytes, *, prefix: bool = False, delete_extras: bool = False) -> str:
        """The command that restores a key from the same source."""
        keys = {"key": key, "prefix": prefix, "delete_extras": delete_extras}
        return self.command(namespace="", kinds=(), until=0, **keys)

    def before_deletion(self) -> str:
        """The command for the last state before the deletion of its namespace or its definition."""
        return f"{self.command(revision=0, until=0)}  # from before its deletion"

    def state_text(self, revision: int) -> str:
        """`revision 7`, or `revision 7 of FILE`."""
        return f"revision {revision}" + (f" of {self.snapshot}" if self.snapshot else "")

    def source_advice(self) -> str:
        """How to find a source from before the wrong write."""
        if self.snapshot:
            return "If the snapshot has the wrong write, add --rev N, or use an older one."
        if self.selects_objects:
            return "Choose a time or revision before the wrong write."
        watch = self.key_command("watch", *["--prefix"] * self.prefix, "--rev", "1", "--json")
        return f"Choose a time or revision before the wrong write. To list the writes: {watch}"

    def key_command(self, verb: str, *options: str) -> str:
        """A command of `conclave kv` for the key."""
        key, words = self.name, (*options, *self.connection)
        if key or not self.selects_objects:
            words = (*words, "--", key) if key.startswith("-") else (key, *words)
        return joined(("conclave", "kv", verb, *words))


def request_of(params: RestoreKeys, connection: tuple[str, ...] = ()) -> Request:
    """Raises `BadRequest`, as `checked_key` does."""
    return Request(
        key=params.checked_key(),
        prefix=params.prefix,
        namespace=params.namespace or "",
        kinds=params.kinds,
        etcd_prefix=DEFAULT_PREFIX if params.etcd_prefix is None else params.etcd_prefix,
        revision=params.revision or 0,
        snapshot=params.snapshot or "",
        history=params.history,
        until=params.until or 0,
        planned_at=params.planned_at or 0,
        copy=params.copy or "",
        identity=params.identity or "",
        delete_extras=params.delete_extras,
        skip_hash_check=params.skip_hash_check,
        connection=connection,
    )
