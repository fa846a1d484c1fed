"""The jobs that read, restore and compact keys.

The supervisor's worker runs a job, or else the caller. The supervisor imports this module only to
name a job, so each job imports its own modules. A job returns a JSON document. It may raise
`ClusterError`, or `ClientError` if a member fails.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from conclave.cluster.methods import data as api
from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt
from conclave.cluster.operations.access import Access


def restore_keys(
    access: Access,
    params: api.RestoreKeys,
    at: RevisionAt | None = None,
    uninterrupted: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> RestoredKeys:
    """Plan a restore of keys, and apply it. `at` is the revision for `params.at`."""
    from conclave.cluster.keys.job import run

    return run(access, params, at, uninterrupted)


def read_keys(access: Access, params: api.ReadKeys, at: RevisionAt | None) -> PastKeys:
    """`at` is as for `restore_keys`."""
    from conclave.cluster.keys.reading import range_of, read

    request = range_of(params)
    request.limit = params.limit
    return read(access, params, at, request, "").document()


def compact_history(access: Access, params: api.Compact) -> int:
    """Return the revision of the compaction."""
    from conclave.cluster.keys.compaction import compact

    return compact(access, params)
