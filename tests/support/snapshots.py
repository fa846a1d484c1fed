"""Small snapshot files without a cluster."""

import tempfile
from pathlib import Path

from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import write_snapshot


def snapshot_bytes(
    values, *, members=(b"1",), removed=(), compacted=0, has_auth=False, more=None, position=None
):
    """A snapshot of writes from revision 2 on. A write is a key and a value, or a value for a key
    of its own. `more` has further buckets. `position` is a term and an index."""

    def place(revision):
        return revision.to_bytes(8, "big") + b"_" + bytes(8)

    versions, newest = {}, {}
    for revision, write in enumerate(values, 2):
        key, value = write if isinstance(write, tuple) else (b"k%d" % revision, write)
        before = newest.get(key, kv.KeyValue(create_revision=revision))
        if revision <= compacted:
            versions.pop(before.mod_revision, None)
        numbers = {"create_revision": before.create_revision, "version": before.version + 1}
        newest[key] = kv.KeyValue(key=key, value=value, mod_revision=revision, **numbers)
        versions[revision] = newest[key].SerializeToString()
    auth = [(b"authEnabled", b"\1"), (b"authRevision", (4).to_bytes(8, "big"))]
    meta = {b"finishedCompactRev": place(compacted)} if compacted else {}
    if position:
        meta[b"term"], meta[b"consistent_index"] = (each.to_bytes(8, "big") for each in position)
    buckets = [
        (b"auth", auth if has_auth else []),
        (b"key", [(place(n), each) for n, each in versions.items()] or [(place(1), b"")]),
        (b"members", [(member, b"{}") for member in members]),
        (b"members_removed", [(member, b"removed") for member in removed]),
        (b"meta", sorted(meta.items())),
    ]
    with tempfile.TemporaryDirectory() as directory:
        write_snapshot(Path(directory, "db"), sorted([*buckets, *(more or {}).items()]))
        return Path(directory, "db").read_bytes()
