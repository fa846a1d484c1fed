"""The user's masks: the entries of `ignore`.

    Secret default/db data.password      a field of one object, as a report prints it
    ConfigMap lock-*                     objects of any namespace; also ConfigMap/lock-*
    Database status.lastError            a field of each object of a kind
    metadata.annotations[example.com/*]  a field of each object

A field includes all fields within it. `*` stands for any text. The case of a kind does not count.
"""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from conclave.cluster.model.point import ANY
from conclave.tools.drill.errors import BadDrill

LENGTH_MAX: Final = 1_000
WORDS_MAX: Final = 3


class Rule(NamedTuple):
    """Patterns for the kind, the name and the field."""

    kind: str
    name: str
    field: str

    def covers(self, title: str, field: str) -> bool:
        """Whether it masks a field of the object with this title. "" is the whole object."""
        kind, _, place = title.partition(" ")
        names = place, place.rpartition("/")[2]
        fields = (self.field, f"{self.field}.{ANY}", f"{self.field}[{ANY}")
        return (
            _fits(kind.lower(), self.kind.lower())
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
    rules = [Rule(ANY, ANY, entry.strip()), Rule(kind, name or ANY, rest or ANY)]
    if others and not name:
        rules.append(Rule(kind, others[0].removesuffix(":"), others[-1] if others[1:] else ANY))
    return rules


def _fits(text: str, pattern: str) -> bool:
    return fnmatchcase(text, pattern.replace("[", "[[]").replace("?", "[?]"))
