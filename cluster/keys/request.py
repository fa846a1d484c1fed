"""What a restore of keys is asked to do, and the command line that asks for the same. Pure."""

from __future__ import annotations

import msgspec

from conclave.cluster.kubernetes.layout import DEFAULT_PREFIX, NAMESPACES, Layout
from conclave.cluster.methods.data import RestoreKeys
from conclave.cluster.model.hints import Hint, OptionValue, command
from conclave.cluster.settings.age_keys import identity_in_hint
from conclave.node.machine.interval import prefix_range

Connection = tuple[tuple[str, str], ...]
"""Options of a command: each name without its dashes, and its value."""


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
    connection: Connection = ()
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

    def command(self, *, dry_run: bool = False, **changes: object) -> Hint:
        """The command of this request, with other values for some fields."""
        own = msgspec.structs.replace(self, **changes)
        options: dict[str, OptionValue] = {"prefix": own.prefix}
        if own.selects_objects:
            options |= {"namespace": own.namespace or None, "kind": own.kinds}
            if own.layout != Layout.at(DEFAULT_PREFIX):
                options["etcd_prefix"] = own.etcd_prefix
        options["from"] = own.snapshot or None
        options["rev"] = own.revision or None
        options["until"] = own.until or None
        if own.snapshot:
            options["history"] = own.history or None
        options["delete_extras"] = own.delete_extras
        if own.snapshot:
            options["identity"] = identity_in_hint(own.identity)
            options["skip_hash_check"] = own.skip_hash_check
        return own._key_command("kv.restore", **options, dry_run=dry_run)

    def for_namespace(self, name: str, layout: Layout) -> Hint:
        """The command that restores a namespace as it was before its deletion."""
        prefix = layout.prefix.decode(errors="surrogateescape").rstrip("/") or "/"
        return self.command(
            key=b"",
            prefix=False,
            namespace=name,
            kinds=(),
            etcd_prefix=prefix,
            revision=0,
            until=0,
            delete_extras=False,
        )

    def for_objects(self, namespace: str, kinds: tuple[str, ...]) -> Hint:
        """The command that restores other objects from the same source."""
        return self.command(key=b"", namespace=namespace, kinds=kinds, until=0, delete_extras=False)

    def for_key(self, key: bytes, *, prefix: bool = False, delete_extras: bool = False) -> Hint:
        """The command that restores a key from the same source."""
        return self.command(
            key=key, prefix=prefix, namespace="", kinds=(), until=0, delete_extras=delete_extras
        )

    def before_deletion(self) -> Hint:
        """The command for the last state before the deletion of its namespace or its definition."""
        return Hint(self.command(revision=0, until=0), "  # from before its deletion")

    def state_text(self, revision: int) -> str:
        """`revision 7`, or `revision 7 of FILE`."""
        return f"revision {revision}" + (f" of {self.snapshot}" if self.snapshot else "")

    def source_advice(self) -> Hint:
        """How to find a source from before the wrong write."""
        if self.snapshot:
            return Hint("If the snapshot has the wrong write, add --rev N, or use an older one.")
        choose = "Choose a time or revision before the wrong write."
        if self.selects_objects:
            return Hint(choose)
        watch = self._key_command("kv.watch", prefix=self.prefix, rev=1, json=True)
        return Hint(f"{choose} To list the writes: ", watch)

    def _key_command(self, method: str, **options: OptionValue) -> Hint:
        """A command of `conclave kv` for the key."""
        arguments = ["--", self.name] if self.name.startswith("-") else [self.name]
        if self.selects_objects and not self.key:
            arguments = []
        return command(method, *arguments, **options, **dict(self.connection))


def request_of(params: RestoreKeys, connection: Connection = ()) -> Request:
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
