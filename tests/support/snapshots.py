"""Small snapshot files without a cluster."""

import tempfile
from pathlib import Path

from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import write_snapshot


def snapshot_bytes(values, *, members=(b"1",), removed=(), compacted=0, has_auth=False):
    """A snapshot in which each value is written to its own key, from revision 2 on."""

    def place(revision):
        return revision.to_bytes(8, "big") + b"_" + bytes(8)

    def version(revision, value):
        numbers = {"create_revision": revision, "mod_revision": revision, "version": 1}
        return kv.KeyValue(key=b"k%d" % revision, value=value, **numbers).SerializeToString()

    auth = [(b"authEnabled", b"\1"), (b"authRevision", (4).to_bytes(8, "big"))]
    buckets = [
        (b"auth", auth if has_auth else []),
        (b"key", [(place(n), version(n, v)) for n, v in enumerate(values, 2) if n >= compacted]),
        (b"members", [(member, b"{}") for member in members]),
        (b"members_removed", [(member, b"removed") for member in removed]),
        (b"meta", [(b"finishedCompactRev", place(compacted))] if compacted else []),
    ]
    with tempfile.TemporaryDirectory() as directory:
        write_snapshot(Path(directory, "db"), buckets)
        return Path(directory, "db").read_bytes()
