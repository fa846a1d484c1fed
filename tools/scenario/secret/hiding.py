"""Hides secrets in a text. All reports and messages use this one function. Pure.

    url=postgresql://shop:${DB_PASSWORD}@db      the value of a variable
    Authorization: Bearer (hidden)               a token, a password, or a value of a Secret

A text should be hidden before it is cut. But a program may already have cut, wrapped or quoted a
value, and the proxy cuts what it records. So the parts of a value are hidden too, and so are the
fields that a program may parse out of it (`secret.fields`).
"""

from __future__ import annotations

import html
import json
import re
import shlex
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar
from urllib.parse import quote, quote_plus, unquote

import msgspec

from conclave.cluster.model.hints import Command, Hint
from conclave.cluster.model.trace import CUT
from conclave.tools.scenario.secret.fields import Named, fields_of
from conclave.tools.scenario.secret.keys import CREDENTIAL_NAME, SECRET_NAME, is_password, is_public
from conclave.tools.scenario.secret.names import is_used_as_name, name_around

HIDDEN: Final = "(hidden)"
CHARACTERS_MIN: Final = 4
"""Shorter values occur everywhere by chance. Only `IN_LOGIN` finds such a password."""
PART_MIN: Final = 8
"""Shorter values are found only as whole words, and shorter parts only next to `CUT`."""
PARTS_MAX: Final = 32_000
"""Of a longer value, only evenly spaced parts are remembered. They find the text around them."""
PLAIN_LETTERS_MAX: Final = 15
PLAIN_WORD: Final = re.compile("[A-Za-z][a-z]{,14}|[A-Z]{,15}")
"""A value that also occurs in other words, as `finalizer` does in `finalizers`."""
USUAL_WORD: Final = re.compile(rf"(?:{PLAIN_WORD.pattern})\d{{,2}}|\d{{,5}}|[a-z]\d\w")
"""A word of a path, a host or an image, such as `cluster1`, `5432` or `k8s`."""
WORD: Final = re.compile(r"[^\W_]+")
"""Letters and digits: `db_user1` has the words `db` and `user1`."""
IN_LOGIN: Final = r""":({0})@|(?:(?:pass|passw(?:or)?d|pwd)[\\"']* ?[=:] ?[\\"']*| -p)({0})(?!\w)"""
"""A known password `{0}` that is used as one: `app:abc@db`, `password=abc`, `mysql -pabc`."""
IN_URI: Final = re.compile(r"://[^\s:/@]*:([^\s/@]{4,})@")
"""The password in `redis://app:s3cret@db`. It is hidden if any Secret has it, even in a format that
no parser knows."""
WEB_TOKEN: Final = re.compile(r"eyJhbGciOi[\w.-]+")
"""A JWT: `eyJhbGciOiJSUzI1NiJ9.e30.c2ln`. The API server issues a ServiceAccount's token without
storing it."""
LETTER: Final = "[A-Za-z]"
AFTER_ESCAPE: Final = (
    r"(?<=\\[a-z])|(?<=\\x[0-9a-f]{2})|(?<=\\u[0-9a-f]{4})|(?<=%[0-9a-f]{2})|(?<=[0-9[]m)"
)
"""A word also begins after an escaped character or a terminal's colour code: `%20`, `[31m`."""
WORD_START: Final = re.compile(f"(?<!{LETTER})|{AFTER_ESCAPE}")
"""The position before `abc` in `x=abc` and in `x%3dabc`, but not in `xabc`."""
GO_ESCAPES: Final = {ord(sign): f"\\u{ord(sign):04x}" for sign in "<>&"}
"""Go's JSON encoder adds these."""

Hide: TypeAlias = Callable[[str], str]
Some = TypeVar("Some", bound=msgspec.Struct)


@dataclass(frozen=True, slots=True, repr=False)
class Secrets:
    """The values that a report must not contain. `a | b` has those of both."""

    variables: tuple[Named, ...] = ()
    """Values that become `${NAME}`. Of several names with the same value, the last one counts."""
    values: frozenset[Named] = frozenset()
    """Values that become `(hidden)`. Each has its key, such as `password`."""
    object_names: frozenset[str] = frozenset()
    """Secrets often hold the name of an object or a namespace. Such a value stays readable."""
    api_names: frozenset[str] = frozenset()
    """Groups, kinds, plurals and fields, in small letters. They stay readable too."""

    def __or__(self, other: Secrets) -> Secrets:
        return Secrets(
            tuple(dict.fromkeys((*self.variables, *other.variables))),
            self.values | other.values,
            self.object_names | other.object_names,
            self.api_names | other.api_names,
        )

    def hide(self, text: str) -> str:
        """Return a text without the secrets. A text that is hidden already stays as it is."""
        return _search_for(self, 1).hide(text)

    def hide_in_name(self, name: str) -> str:
        """Return a run's name without secrets. A short password would rename runs by chance."""
        return _search_for(self, PART_MIN).hide(name)


def hide_variables(variables: Mapping[str, str]) -> Hide:
    """Return a function that replaces the values of these variables by `${NAME}`."""
    return Secrets(tuple(variables.items())).hide


def hidden_hint(hint: Hint, hide: Hide) -> Hint:
    """Return a hint without secrets in its prose, its arguments and the values of its options."""

    def hidden(part: Command | str) -> Command | str:
        if isinstance(part, str):
            return hide(part)
        options = tuple((name, value and hide(value)) for name, value in part.options)
        return part._replace(arguments=tuple(map(hide, part.arguments)), options=options)

    return Hint(*map(hidden, hint.parts))


def hidden_values(value: Any, hide: Hide, without: Collection[str] = ()) -> Any:
    """Return plain values with `hide` applied to all texts but those with a key in `without`."""
    if isinstance(value, str):
        return hide(value)
    if isinstance(value, Mapping):
        return {
            key: each if key in without else hidden_values(each, hide, without)
            for key, each in value.items()
        }
    if isinstance(value, tuple | list):
        return type(value)(hidden_values(each, hide, without) for each in value)
    return value


def hidden_texts(value: Some, hide: Hide) -> Some:
    """Return a structure with `hide` applied to all its texts but its `kind` and constants."""
    structure: type = type(value)
    constants = _constants_of(structure)
    plain = msgspec.to_builtins(value)
    hidden = hidden_values(plain, lambda it: it if it in constants else hide(it), ["kind"])
    return msgspec.convert(hidden, type(value))


@cache
def _constants_of(structure: type) -> frozenset[str]:
    """Return the values of the `Literal` types in a structure. A weak password may equal one."""
    found, nodes = set[str](), list[object]([msgspec.json.schema(structure)])
    while nodes:
        if isinstance(node := nodes.pop(), dict):
            found.update(node.get("enum", ()))
            nodes += node.values()
        elif isinstance(node, list):
            nodes += node
    return frozenset(found)


class _Value(NamedTuple):
    """A secret, or a field of one."""

    key: str
    text: str
    label: str
    is_password: bool
    is_whole: bool
    """False = the value may occur within another secret."""


class _Form(NamedTuple):
    """One way in which a program may print a secret."""

    text: str
    folded: str
    label: str
    """The text that replaces the secret."""
    is_credential: bool


class _Place(NamedTuple):
    """A secret in a text."""

    begin: int
    end: int
    label: str


@lru_cache(maxsize=6)  # the index of many certificates is large
def _search_for(secrets: Secrets, password_min: int) -> _Search:
    return _Search(secrets, password_min)


class _Search:
    """Finds the secrets in texts. Most methods get a text in small letters (`_fold`)."""

    def __init__(self, secrets: Secrets, password_min: int) -> None:
        self._values = secrets.values
        self._api_names = secrets.api_names
        self._names = secrets.api_names | secrets.object_names
        self._whole = set[str]()
        """The forms of the values with `is_whole`."""
        self._labels: dict[str, str] = {}
        """The labels by each form, and by each line of a value."""
        self._parts: dict[str, tuple[_Form, int]] = {}
        """By `PART_MIN` characters: a form that has them, and their position in it."""
        values = list(_values_of(secrets, password_min))
        for value in values:
            self._add(value)
        self._passwords = {it.text.strip(): it.label for it in values if it.is_password}
        self._words = _plain_words(values)
        self._longest_first = sorted(self._labels, key=len, reverse=True)
        self._short = [each for each in self._longest_first if len(each) < PART_MIN]
        self._by_beginning = defaultdict[str, list[str]](list)
        self._by_end = defaultdict[str, list[str]](list)
        """Both indexes have the forms by `CHARACTERS_MIN` of their characters."""
        for form in self._labels:
            self._by_beginning[form[:CHARACTERS_MIN]].append(form)
            self._by_end[form[-CHARACTERS_MIN:]].append(form)
        labels = [HIDDEN, *(f"${{{name}}}" for name, _ in secrets.variables)]
        # Such as `${TOKEN}` or `(hidden)`.
        self._any_label = re.compile("|".join(map(re.escape, labels)))

    def _add(self, value: _Value) -> None:
        # A file with the key `credentials` has other fields than passwords too.
        is_single = value.is_password and not fields_of(value.key, value.text.strip())
        is_credential = is_single or bool(value.is_whole and CREDENTIAL_NAME.search(value.key))
        texts = forms_of(value.text)
        for text in texts:
            form = _Form(text, _fold(text), value.label, is_credential)
            for at in range(0, len(text) - PART_MIN + 1, 1 + len(text) // PARTS_MAX):
                part = form.folded[at : at + PART_MIN]
                if part not in self._parts or is_credential > self._parts[part][0].is_credential:
                    self._parts[part] = form, at
        if value.is_whole and "\n" in value.text:  # such as a private key
            texts += (it for it in map(str.strip, value.text.splitlines()) if len(it) >= PART_MIN)
        for folded in map(_fold, texts):
            if value.is_whole:
                self._whole.add(folded)
            if value.is_whole or folded not in self._labels:
                self._labels[folded] = value.label

    def hide(self, text: str) -> str:
        if not ((self._labels or self._passwords) and text):
            return WEB_TOKEN.sub(HIDDEN, text)
        text = self._replaced(text, self._at_cuts(_fold(text)))
        folded = _fold(text)
        starts = range(len(text) - PART_MIN + 1)
        has_part = any(folded[at : at + PART_MIN] in self._parts for at in starts)
        forms = [it for it in (self._longest_first if has_part else self._short) if it in folded]
        # A whole value goes before the parts, because two values may begin alike.
        whole = self._whole_values(folded, (it for it in forms if it in self._whole))
        text = self._replaced(text, [it for it in whole if not self._is_name(text, it)])
        # Fields and parts go together, so that neither leaves a short rest of the other.
        folded = _fold(text)
        places = list(self._whole_values(folded, (it for it in forms if it not in self._whole)))
        places += self._long_parts(folded) if has_part else ()
        places = [it for it in places if not self._is_name(text, it)]
        return WEB_TOKEN.sub(HIDDEN, self._replaced(text, [*places, *self._in_logins(text)]))

    def _is_name(self, text: str, place: _Place) -> bool:
        """Whether a place in the original text has only a public name, or a part of one."""
        begin, end, label = place
        words = list(WORD.finditer(text, begin, end))
        if label != HIDDEN or not (words and self._names):
            return False
        # A program may name an object after a random secret, but not a kind or a field.
        is_usual = all(USUAL_WORD.fullmatch(each[0]) for each in words)
        names = self._names if is_usual else self._api_names
        if text[begin:end] not in self._passwords:
            return bool(name_around(text, words[0].start(), words[-1].end(), names))
        name = name_around(text, begin, end, names)
        return bool(name) and (len(name) > end - begin or is_used_as_name(text, begin, end))

    def _in_logins(self, text: str) -> Iterator[_Place]:
        for found in IN_URI.finditer(text):
            is_new = found[1] not in self._passwords
            if is_new and any(unquote(found[1]) in value for _, value in self._values):
                yield _Place(*found.span(1), HIDDEN)
        for password, label in self._passwords.items():
            if password in text:
                for found in re.finditer(IN_LOGIN.format(re.escape(password)), text, re.IGNORECASE):
                    yield _Place(*found.span(1 if found[1] else 2), label)

    def _replaced(self, text: str, found: Iterable[_Place]) -> str:
        places = sorted(found, key=lambda it: (it.begin, -it.end))
        if not places:
            return text
        in_labels = {at for it in self._any_label.finditer(text) for at in range(*it.span())}
        pieces, done = list[str](), 0
        for begin, end, label in places:
            if end <= done or in_labels.issuperset(range(begin, end)):
                continue
            continues = begin < done and pieces[-1] == label
            if not continues:
                pieces += text[done:begin], label
            done = end
        return "".join([*pieces, text[done:]])

    def _whole_values(self, text: str, candidates: Iterable[str]) -> Iterator[_Place]:
        forms = [each for each in candidates if each in text]
        if forms:
            pattern = "|".join(_pattern(each, self._words) for each in forms)
            for found in re.finditer(pattern, text):
                yield _Place(*found.span(), self._labels[found[0]])

    def _long_parts(self, text: str) -> Iterator[_Place]:
        at = 0
        while at + PART_MIN <= len(text):
            if (known := self._parts.get(text[at : at + PART_MIN])) is None:
                at += 1
                continue
            form, position = known
            shift = position - at
            begin, end = _equal_around(text, at, form.folded, shift)
            if not _is_ordinary(form, begin + shift, end + shift, self._api_names):
                yield _Place(begin, end, form.label)
            at = end - PART_MIN + 1

    def _at_cuts(self, text: str) -> Iterator[_Place]:
        """Next to `CUT`, even a short part or a plain word probably belongs to its value."""
        if CUT not in text:
            return
        begin = 0
        for piece in text.split(CUT):
            end = begin + len(piece)
            follows_cut, precedes_cut = begin > 0, end < len(text)
            if follows_cut and precedes_cut:
                yield from self._middle_of_value(piece, begin)
            if follows_cut:
                yield from self._end_of_value(piece, begin)
            if precedes_cut:
                yield from self._beginning_of_value(piece, begin)
            begin = end + len(CUT)

    def _beginning_of_value(self, piece: str, offset: int) -> Iterator[_Place]:
        for at in range(len(piece)):
            for form in self._by_beginning.get(piece[at : at + CHARACTERS_MIN], ()):
                is_in_word = form in self._words and not WORD_START.match(piece, at)
                if form.startswith(piece[at:]) and not is_in_word:
                    yield _Place(offset + at, offset + len(piece), self._labels[form])
                    return

    def _middle_of_value(self, piece: str, offset: int) -> Iterator[_Place]:
        for form, label in self._labels.items():
            if len(piece) >= CHARACTERS_MIN and piece in form:
                yield _Place(offset, offset + len(piece), label)
                return

    def _end_of_value(self, piece: str, offset: int) -> Iterator[_Place]:
        for end in range(len(piece), CHARACTERS_MIN - 1, -1):
            for form in self._by_end.get(piece[end - CHARACTERS_MIN : end], ()):
                is_in_word = form in self._words and piece[end : end + 1].isalpha()
                if form.endswith(piece[:end]) and not is_in_word:
                    yield _Place(offset, offset + end, self._labels[form])
                    return


def _values_of(secrets: Secrets, password_min: int) -> Iterator[_Value]:
    """Yield the values to hide, and then their fields. Shorter passwords are left out."""
    named = {value for _, value in secrets.variables}
    values = [(key, value) for key, value in sorted(secrets.values) if value not in named]
    object_names = "\0".join(secrets.object_names)

    def has_password(key: str, text: str) -> bool:
        return len(text) >= password_min and is_password(key, text)

    def may_be_secret(text: str) -> bool:
        return len(text) >= PART_MIN and text not in object_names

    for key, text in values:
        is_setting = is_public(key) and PLAIN_WORD.fullmatch(text)
        if has_password(key, text) or (may_be_secret(text) and not is_setting):
            yield _Value(key, text, HIDDEN, has_password(key, text), len(text) >= PART_MIN)
    for name, text in secrets.variables:
        is_marked = bool(CREDENTIAL_NAME.search(name)) and has_password(name, text)
        yield _Value(name, text, f"${{{name}}}", is_marked, is_whole=True)
    for name, value in secrets.variables:  # most are no secrets, so only their passwords count
        for key, text in sorted(fields_of(name if CREDENTIAL_NAME.search(name) else "", value)):
            if has_password(key, text):
                yield _Value(key, text, f"${{{name}}}", is_password=True, is_whole=False)
    for key, text in sorted({field for each in secrets.values for field in fields_of(*each)}):
        if has_password(key, text) or (may_be_secret(text) and not is_public(key)):
            yield _Value(key, text, HIDDEN, has_password(key, text), is_whole=False)


def forms_of(value: str) -> list[str]:
    """Return the forms in which programs may print a value."""
    if len(value) < CHARACTERS_MIN:
        return []
    plain = value.encode(errors="replace")
    in_json = json.dumps(value, ensure_ascii=False)[1:-1]
    forms = [
        value,
        value.strip(),
        quote(plain, safe=""),
        quote_plus(plain),
        html.escape(value),
        in_json,
        in_json.translate(GO_ESCAPES),
        json.dumps(in_json, ensure_ascii=False)[1:-1],
        json.dumps(value)[1:-1],
        repr(value)[1:-1],
        repr(plain)[2:-1],
        shlex.quote(value).removeprefix("'").removesuffix("'"),
        *_base64_forms(value),
    ]
    return [each for each in dict.fromkeys(forms) if len(each) >= CHARACTERS_MIN]


def _base64_forms(value: str) -> Iterator[str]:
    """Within a longer text, such as `user:password`, a value has one of three encodings."""
    try:
        content = value.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        return
    yield b64encode(content).decode()
    if len(content) >= PART_MIN:
        yield b64encode(content[1:]).decode()
        yield b64encode(content[2:]).decode()


def _fold(text: str) -> str:
    """Return a text in small letters, with each character at its old position."""
    same_length = text.replace("\N{LATIN CAPITAL LETTER I WITH DOT ABOVE}", "i").lower()
    return same_length.replace("\N{GREEK SMALL LETTER FINAL SIGMA}", "\N{GREEK SMALL LETTER SIGMA}")


def _plain_words(values: Collection[_Value]) -> set[str]:
    """Return the values that stay readable inside other words, in small letters."""
    secrets = {_fold(it.text) for it in values if SECRET_NAME.search(it.key)}
    return {_fold(it.text) for it in values if PLAIN_WORD.fullmatch(it.text)} - secrets


def _pattern(form: str, words: Collection[str]) -> str:
    """Return the pattern of a form. A short one matches only as a word: `abcd`, not `abcde`."""
    text = re.escape(form)
    if len(form) >= PART_MIN and form not in words:
        return text
    part = LETTER if len(form) >= PART_MIN else r"\w"
    # The lookahead saves the slower tests at most positions.
    return f"(?={text})(?:(?<!{part})|{AFTER_ESCAPE}){text}(?!{part})"


def _equal_around(text: str, at: int, form: str, shift: int) -> tuple[int, int]:
    """Return the range around `at` in which `text[i]` is `form[i + shift]`."""
    begin, end = at, at + PART_MIN
    while min(begin, begin + shift) > 0 and text[begin - 1] == form[begin + shift - 1]:
        begin -= 1
    while end < min(len(text), len(form) - shift) and text[end] == form[end + shift]:
        end += 1
    return begin, end


def _is_ordinary(form: _Form, begin: int, end: int, api_names: Collection[str]) -> bool:
    """Whether a part of a value is likely in other texts too, as `.default.svc` of a URL is."""
    margin = 2 * PLAIN_LETTERS_MAX
    near = WORD.finditer(form.text, max(0, begin - margin), end + margin)
    words = [each[0] for each in near if each.end() > begin and each.start() < end]
    if not all(USUAL_WORD.fullmatch(each) or each.lower() in api_names for each in words):
        return False
    if not form.is_credential:
        return True
    # A passphrase consists of plain words. Only one of them may appear, as `password` often does.
    return len(words) == 1 and words == WORD.findall(form.text[begin:end])
