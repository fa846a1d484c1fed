"""A value in a drill file, with the position that error messages name.

    leader-kill.yaml:7: steps[2]: unknown step 'kil', did you mean kill?

All scalars are text here. YAML's own types would turn `1:30` into a number and `on` into a boolean,
and drop the line numbers.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

import yaml

from conclave.cluster.model.hints import Hint
from conclave.spelling import meant
from conclave.tools.scenario.errors import BadDrill, add_position
from conclave.tools.scenario.plan.toml_tree import parse_toml
from conclave.tools.scenario.plan.variable import VARIABLE, fill
from conclave.tools.scenario.secret.hiding import hidden_hint, hide_variables
from conclave.transport.yaml_tree import BadYaml, line_of, parse_yaml


@dataclass(frozen=True, slots=True)
class YamlValue:
    """A node of the YAML tree."""

    file: str
    node: yaml.Node
    variables: Mapping[str, str]
    """Values for `${NAME}`."""
    used: Mapping[str, str]
    """The variables that occur in the file."""
    path: str = ""
    """The value's path, such as `steps[2].for`; "" = the whole file."""
    line: int = 1
    """The line of the key, if there is one. The value may begin on a later line."""

    def wrong(self, text: str, hint: Hint | str = "") -> BadDrill:
        """Return an error with the position of this value. It names variables, not their values."""
        where = f"{self.path}: " if self.path else ""
        hide = hide_variables(self.used)
        error = BadDrill(
            where + hide(text), hint=hidden_hint(Hint(hint), hide), data={"key": self.path}
        )
        add_position(error, self.file, self.line)
        return error

    def unknown(self, noun: str, word: str, allowed: Collection[str]) -> BadDrill:
        """Return an error about a word that is not allowed here, with the one that was meant."""
        near = meant(word, allowed)
        known = ", ".join(sorted(allowed))
        hint = f"did you mean {near}?" if near else f"use one of {known}"
        return self.wrong(f"unknown {noun} {word!r}, {hint}")

    def text(self) -> str:
        """Return a scalar with its variables replaced."""
        if not isinstance(self.node, yaml.ScalarNode):
            raise self.wrong("expected a single value")
        try:
            return fill(str(self.node.value), self.variables)
        except KeyError as error:
            (name,) = error.args
            unset = self.wrong(
                f"the environment variable {name} is not set",
                hint=f"export {name}=…; or write $${{{name}}} to leave it to the command",
            )
            unset.data["variable"] = name
            raise unset from None

    def elements(self) -> list[YamlValue]:
        """Return the elements of a list."""
        if not isinstance(self.node, yaml.SequenceNode):
            raise self.wrong("expected a list")
        return [
            replace(self, node=node, path=f"{self.path}[{number}]", line=line_of(node))
            for number, node in enumerate(self.node.value)
        ]

    def items(self) -> dict[str, YamlValue]:
        """Return the keys and values of a mapping; an empty value has none."""
        if self.is_empty:
            return {}
        if not isinstance(self.node, yaml.MappingNode):
            raise self.wrong("expected a mapping of keys to values")
        values: dict[str, YamlValue] = {}
        for key, value in self.node.value:
            at_key = replace(self, node=key, line=line_of(key))
            name = str(at_key.text())
            if key.value.startswith("\N{NO-BREAK SPACE}"):  # as copied from a web page
                raise at_key.wrong("the line is indented with no-break spaces; use spaces instead")
            if name in values:
                raise at_key.wrong(f"duplicate key {name!r}")
            path = f"{self.path}.{name}" if self.path else name
            values[name] = replace(at_key, node=value, path=path)
        return values

    @property
    def is_empty(self) -> bool:
        """Whether there is no value, or null."""
        return isinstance(self.node, yaml.ScalarNode) and self.node.tag.endswith(":null")

    @property
    def is_scalar(self) -> bool:
        return isinstance(self.node, yaml.ScalarNode)

    @property
    def is_mapping(self) -> bool:
        return isinstance(self.node, yaml.MappingNode)

    @property
    def is_list(self) -> bool:
        return isinstance(self.node, yaml.SequenceNode)


def open_tree(text: str, file: str, variables: Mapping[str, str]) -> YamlValue:
    """Parse a drill file or a target file: YAML, JSON, or TOML if its name ends in `.toml`.

    Raises:
        BadDrill: the text is empty or in no such format, or uses aliases. With them, a short text
            could expand to a huge one.
    """
    is_toml = file.lower().endswith(".toml")
    try:
        tree = parse_toml(text) if is_toml else parse_yaml(text, aliases=False)
    except BadYaml as error:
        is_json = file.lower().endswith(".json")
        problem = error.problem.replace("YAML", "JSON", 1) if is_json else error.problem
        place = {"file": file, "line": error.line}
        raise BadDrill(f"{file}:{error.line}: {problem}", data=place) from error
    if tree is None:
        raise BadDrill(f"{file} is empty")
    used = {name: variables[name] for name in VARIABLE.findall(text) if name in variables}
    return YamlValue(file, tree, variables, used)
