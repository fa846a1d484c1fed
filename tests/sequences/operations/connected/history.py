"""The keys that the acknowledged writes imply for each revision. Pure."""

import json
from base64 import b64decode
from typing import NamedTuple


class Content(NamedTuple):
    revision: int
    keys: dict[str, str]

    @classmethod
    def parse(cls, output: str) -> "Content":
        """Read the output of `get -w json`."""
        response = document_in(output)
        pairs = [(each["key"], each["value"]) for each in response.get("kvs", ())]
        keys = {b64decode(key).decode(): b64decode(value).decode() for key, value in pairs}
        return cls(response["header"]["revision"], keys)


def document_in(output: str) -> dict:
    """The first line that is a JSON object, and not a warning of etcdctl; {} = none."""
    lines = (line for line in output.splitlines() if not line.startswith('{"level"'))
    return json.loads(next((line for line in lines if line.startswith("{")), "{}"))


class History:
    def __init__(self) -> None:
        self._contents = [Content(1, {})]
        """In the order of time. After a restore, a revision can occur again."""

    @property
    def now(self) -> Content:
        return self._contents[-1]

    def record(self, key: str, value: str | None, revision: int) -> None:
        """Add a put, or with None a deletion. Earlier attempts of it may have taken revisions."""
        keys = {name: each for name, each in (self.now.keys | {key: value}).items() if each}
        self._contents += [Content(n + 1, keys) for n in range(self.now.revision, revision)]

    def restore(self, content: Content) -> None:
        self._contents.append(content)

    def error_in(self, found: Content) -> str:
        """Why the cluster never had this content; "" = it had."""
        if found in self._contents:
            return ""
        known = [each for each in self._contents if each.revision == found.revision]
        return difference(found, known[-1] if known else self.now)


def difference(found: Content, right: Content) -> str:
    names = sorted({name for name, _ in found.keys.items() ^ right.keys.items()})
    values = [f"{name} is {found.keys.get(name)}, not {right.keys.get(name)}" for name in names]
    if found.revision != right.revision:
        values.insert(0, f"the revision is {found.revision}, not {right.revision}")
    return "; ".join(values[:4])
