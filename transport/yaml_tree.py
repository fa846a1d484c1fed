"""Parses YAML files of users into a tree of nodes, which know their lines.

Depth and size are limited, because a short file with aliases can describe a huge tree.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import yaml

from conclave.transport.text_file import BYTES_MAX, decode_text, read_bytes

DEPTH_MAX: Final = 50
NODES_MAX: Final = 100_000
"""Nodes of the tree after all aliases are expanded."""


class BadYaml(Exception):
    """The text is not valid YAML, or exceeds a limit."""

    def __init__(self, problem: str, line: int) -> None:
        super().__init__(f"line {line}: {problem}")
        self.problem = problem
        self.line = line
        """From 1."""


class _Loader(yaml.SafeLoader):
    """Reads `"\\ud83d\\ude00"` as one character. JSON escapes those above U+FFFF in two halves."""

    def compose_scalar_node(self, anchor: Any) -> yaml.ScalarNode:
        node = super().compose_scalar_node(anchor)
        try:
            node.value = node.value.encode("utf-16", "surrogatepass").decode("utf-16")
        except UnicodeDecodeError:
            problem = "unpaired surrogate escape (\\ud800 to \\udfff)"
            raise BadYaml(problem, line_of(node)) from None
        return node


def read_yaml_text(path: Path | str, bytes_max: int = BYTES_MAX) -> str:
    """Return the text of a YAML file. Raises like `read_text`."""
    return yaml_text(read_bytes(path, bytes_max), path)


def yaml_text(content: bytes, path: Path | str) -> str:
    """Decode a YAML file. YAML also permits UTF-16 with a byte-order mark, which PyYAML decodes.

    Raises:
        BadText: it is neither that nor UTF-8.
    """
    with suppress(yaml.reader.ReaderError):  # it lacks the line, which `decode_text` names
        content = yaml.reader.Reader(content).prefix(len(content)).removesuffix("\0").encode()
    return decode_text(content, path)


def parse_yaml(text: str, *, aliases: bool = True) -> yaml.Node | None:
    """Return the root of the one document in `text`; None = the document is empty.

    Raises:
        BadYaml: invalid YAML, too deep, too large, or an alias although `aliases` is False.
    """
    text = _without_tabs_of_json(text)
    try:
        _check_depth(text, aliases)
        root: yaml.Node | None = yaml.compose(text, Loader=_Loader)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark is not None else 1
        problem = str(error.problem)
        if problem.startswith("but "):  # the context has the start of the sentence
            problem = f"{error.context}, {problem}"
        if mark is not None and text[mark.index : mark.index + 1] == "\t":
            problem = f"the line has a tab in column {mark.column + 1}; use spaces instead"
        elif (at := text.find(":\N{NO-BREAK SPACE}")) >= 0:  # the parser fails in a later line
            number = text.count("\n", 0, at) + 1
            problem += f"; line {number} has a no-break space after its colon"
        raise BadYaml(f"invalid YAML: {problem}", line) from error
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        sign = f"the character U+{ord(text[error.position]):04X}"
        raise BadYaml(f"invalid YAML: {sign} is not allowed", line) from error
    if aliases and root is not None:
        _check_size(root)
    return root


def line_of(node: yaml.Node | yaml.Event) -> int:
    """The line in which a node begins, from 1."""
    return node.start_mark.line + 1 if node.start_mark is not None else 1


def _without_tabs_of_json(text: str) -> str:
    """JSON may be indented with tabs, which PyYAML refuses. Its strings never contain one."""
    if "\t" in text:
        with suppress(ValueError, RecursionError):
            json.loads(text)
            return text.replace("\t", " ")
    return text


def _check_depth(text: str, aliases: bool) -> None:
    """Check the depth before `yaml.compose`, which is recursive."""
    depth = 0
    for event in yaml.parse(text, Loader=yaml.SafeLoader):
        if isinstance(event, yaml.AliasEvent) and not aliases:
            raise BadYaml("YAML aliases (*name) are not supported in this file", line_of(event))
        depth += isinstance(event, yaml.CollectionStartEvent)
        depth -= isinstance(event, yaml.CollectionEndEvent)
        if depth > DEPTH_MAX:
            raise BadYaml(f"the document is nested deeper than {DEPTH_MAX} levels", line_of(event))


def _check_size(root: yaml.Node) -> None:
    """Check the size with expanded aliases, which may be nested or recursive."""
    seen, waiting = 0, [root]
    while waiting:
        node = waiting.pop()
        seen += 1
        if seen > NODES_MAX:
            raise BadYaml(
                f"the document is too large after expanding aliases: the maximum is {NODES_MAX} "
                "YAML nodes",
                line_of(node),
            )
        if isinstance(node, yaml.SequenceNode):
            waiting += node.value
        elif isinstance(node, yaml.MappingNode):
            waiting += [inner for pair in node.value for inner in pair]
