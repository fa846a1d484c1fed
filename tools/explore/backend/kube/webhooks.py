"""Counts the failed calls of webhooks that the API server has ignored (`failurePolicy: Ignore`)."""

from __future__ import annotations

import re
from collections import Counter
from contextlib import suppress
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.tools.kube.control_plane.part import APISERVER
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.rest.access import Access

FAIL_OPEN: Final = re.compile(r'apiserver_admission_webhook_fail_open_count\{name="(.+?)".* (\d+)')


def ignored_failures(client: ClusterClient) -> Counter[str]:
    """Return their number since the API server's start, by the webhook's name."""
    access, found = Access(client), Counter[str]()
    with suppress(KubeError, KeyError):  # a note is not worth a failed run
        page = access.page(access.parts()[APISERVER.name], "/metrics")
        for name, count in FAIL_OPEN.findall(page):
            found[name] += int(count)
    return found
