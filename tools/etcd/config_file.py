"""Translates etcd's configuration file to flags. Pure.

    name: m1                           --name=m1
    log-outputs: [stderr, a.log]       --log-outputs=stderr,a.log
    client-transport-security:         --cert-file=c.pem
      cert-file: c.pem
    peer-transport-security:           --peer-cert-file=p.pem
      cert-file: p.pem

Keys without a value are ignored. Source: etcd etcd.conf.yml.sample, server/embed/config.go
(configFromFile).
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePath
from typing import Any, Final

import yaml

from conclave.cluster.model.file_mistake import FileKind, Problem, real_cause
from conclave.tools.etcd.errors import Refused
from conclave.tools.etcd.flag import Kind, current_name
from conclave.tools.etcd.flag_table import FLAGS
from conclave.tools.settings.yaml_tree import BadYaml, parse_yaml
from conclave.transport.text_file import BadText, decode_text

_SECTIONS: Final = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""Section → prefix of its flags."""
_ELSEWHERE: Final = {
    "allowed-hostname": "client-cert-allowed-hostname",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
    "peer-allowed-cn": "peer-cert-allowed-cn",
}
"""Keys of sections whose flags have another name."""


def words_of(content: str | bytes, path: str = "the configuration file") -> list[str]:
    """Return the flags of a configuration file; `path` is used in messages.

    Raises:
        Refused: the file is invalid.
    """
    try:
        text = content if isinstance(content, str) else decode_text(content, path)
    except BadText as error:
        raise Refused(error.message, error.hint) from error

    def problem_of(changed: str) -> Problem | None:
        found = _document(changed, path)
        return found if isinstance(found, Problem) else None

    document = _document(text, path)
    if isinstance(document, Problem):
        cause = real_cause(text, PurePath(path), FileKind.ETCD, problem_of) or document
        raise Refused(cause.text, cause.hint)
    flags = _flags(document)
    return [f"--{name}={_text(name, value)}" for name, value in flags if value is not None]


def _document(text: str, path: str) -> dict[Any, Any] | Problem:
    try:
        root = parse_yaml(text)
        document = yaml.constructor.SafeConstructor().construct_document(root) if root else None
    except BadYaml as error:
        return Problem(f"{path}:{error.line}: {error.problem}", error.line)
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark is not None else 1
        return Problem(f"{path}:{line}: {error.problem}", line)
    if not isinstance(document, dict):
        return Problem("the configuration file must be a YAML mapping", hint="name: m1")
    return document


def _flags(document: dict[Any, Any]) -> Iterator[tuple[str, Any]]:
    """Yield all flags with their values, including those in sections."""
    for name, value in document.items():
        if name not in _SECTIONS or not isinstance(value, dict):
            yield str(name), value
            continue
        for inner, content in value.items():
            flag = f"{_SECTIONS[name]}{inner}"
            yield _ELSEWHERE.get(flag, flag), content


def _text(name: str, value: Any) -> str:
    """Return a value as text. Durations are nanoseconds in the file."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return ",".join(map(str, value))
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    flag = FLAGS.get(current_name(name))
    span = flag is not None and flag.kind is Kind.SPAN
    return f"{value}ns" if span and isinstance(value, int) else str(value)
