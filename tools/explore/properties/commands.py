"""Writes the actions of a case as commands of kubectl."""

from __future__ import annotations

import json
import shlex

from conclave.tools.explore.objects.kinds import CORE
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.kube.client import Document


def patch_command(stored: Stored, patch: Document | list[Document]) -> str:
    """Return the command for a merge patch, or for a list as a JSON patch."""
    kind = "json" if isinstance(patch, list) else "merge"
    text = json.dumps(patch, separators=(",", ":"), ensure_ascii=False)
    return shlex.join(["kubectl", "patch", *_words_for(stored), "--type", kind, "-p", text])


def delete_command(stored: Stored) -> str:
    """Return the command that deletes an object."""
    return shlex.join(["kubectl", "delete", *_words_for(stored)])


def _words_for(stored: Stored) -> list[str]:
    kind = stored.kind.kind if stored.kind.group in (CORE, "apps") else str(stored.kind)
    return [kind.lower(), stored.name, *(["-n", stored.namespace] if stored.namespace else [])]
