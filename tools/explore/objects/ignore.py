"""The user's masks: the entries of `ignore`.

    Secret default/db data.password      a field of one object, as a report prints it
    ConfigMap lock-*                     objects of any namespace; also ConfigMap/lock-*
    Database status.lastError            a field of each object of a kind
    Job.batch status                     the same in one API group; also Service.core
    metadata.annotations[example.com/*]  a field of each object

A field includes all fields within it. `*` stands for any text. The case of a kind does not count.
A kind without a group matches in all groups.
"""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from conclave.cluster.model.point import ANY
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.scenario.errors import BadDrill

LENGTH_MAX: Final = 1_000
WORDS_MAX: Final = 3


class Rule(NamedTuple):
    """Patterns for the kind, the name and the field."""

    kind: str
    """Alone or with its group, such as `Widget` or `Widget.example.com`."""
    name: str
    field: str

    @property
    def has_bare_kind(self) -> bool:
        """Whether it names a kind without a group."""
        return self.kind != ANY and "." not in self.kind

    def covers(self, kind: GroupKind, title: str, field: str) -> bool:
        """Whether it masks a field of the object with this title. "" is the whole object."""
        kind_pattern, dot, group_pattern = self.kind.lower().partition(".")
        place = title.partition(" ")[2]
        names = place, place.rpartition("/")[2]
        fields = (self.field, f"{self.field}.{ANY}", f"{self.field}[{ANY}")
        return (
            _fits(kind.kind.lower(), kind_pattern)
            and (not dot or _fits(kind.group, group_pattern))
            and any(_fits(each, self.name) for each in names)
            and any(_fits(field, each) for each in fields)
        )


def rules_of(entry: str) -> list[Rule]:
    """Return each meaning of an entry. A name and a field can look alike, so it may have two.

    Raises:
        BadDrill: it has none.
    """
    plain = re.sub(r"\[[^][]*\]", "", entry[:LENGTH_MAX])
    if len(entry) > LENGTH_MAX or not 1 <= len(plain.split()) <= WORDS_MAX or "[" in plain:
        raise BadDrill(
            f"ignore: invalid entry {entry[:LENGTH_MAX]!r}",
            hint="specify a kind, a name and a field, such as 'Secret default/db data.password'",
        )
    first, *others = entry.split(maxsplit=2)
    kind, _, name = first.partition("/")
    rest = " ".join(others)
    as_field = Rule(ANY, ANY, entry.strip())
    if "." in kind and ANY in kind and not (name or rest):
        return [as_field]  # `*.batch` is a field, and must not hide all objects of that group
    rules = [as_field, Rule(kind, name or ANY, rest or ANY)]
    if others and not name:
        field = others[1] if len(others) > 1 else ANY
        rules.append(Rule(kind, others[0].removesuffix(":"), field))  # a report prints the colon
    return rules


def _fits(text: str, pattern: str) -> bool:
    return fnmatchcase(text, pattern.replace("[", "[[]").replace("?", "[?]"))
