"""Parses a secret value into its fields, because a program may print each of them alone.

    postgres://app:a%40b@db/shop?ssl=on     password: a%40b, password: a@b, ssl: on
    {"auths": {"r": {"auth": "YTpi"}}}      auth: YTpi, auth: a:b, password: b

No value declares its format. So each parser tries each value, and then each field that was found.
A wrong reading only hides more.
"""

from __future__ import annotations

import html
import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Final, TypeAlias
from urllib.parse import unquote, unquote_plus

import yaml

from conclave.tools.scenario.secret.keys import is_password

Named: TypeAlias = tuple[str, str]
"""A key and its value. The key is "" if the format has none."""

DEPTH_MAX: Final = 6
YAML_MAX: Final = 1 << 16
"""The parser is slow. A longer text is read line by line only."""
PEM: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----([\w\s+/=]*)-----END \1-----")
"""A block such as `-----BEGIN CERTIFICATE-----MIIB-----END CERTIFICATE-----`."""
URI: Final = re.compile(r"://[^\s\"<>]+")
"""A URI after its scheme: `://db/shop?ssl=on`."""
LOGINS: Final = (
    # postgres://app:secret@db
    re.compile(r"://[^\s:/]*:([^\s/]+)@"),
    # With a slash that is not escaped: postgres://app:sec/ret@db
    re.compile(r"://[^\s:/@]*:([^\s@]{1,256})@"),
    # Go's DSN for MySQL: app:secret@tcp(db)/shop
    re.compile(r"\A[\w.@-]*:(?!//)(\S+)@"),
    # Oracle: jdbc:oracle:thin:app/secret@db
    re.compile(r"\A(?:jdbc:oracle:\w+:)?\w+/([^\s@/]+)@(?!sha256:)"),
    # .pgpass: db:5432:shop:app:secret
    re.compile(r"(?m)^[^\s:]+:(?:\d+|\*):[^\s:]+:[^\s:]+:(.+)"),
    # PgBouncer's users: "app" "secret"
    re.compile(r'(?m)^"[^"\n]+" +"([^"\n]+)"'),
    # Redis' users: user app on >secret
    re.compile(r"(?m)^user .*? >(\S+)"),
    # SQL: CREATE USER app IDENTIFIED BY 'secret'
    re.compile(r"(?i)\bIDENTIFIED (?:WITH \w+ )?BY '([^'\n]+)'"),
    # HTTP: Bearer secret
    re.compile(r"\A(?:Basic|Bearer) (\S+)"),
)
"""In these formats, the position marks a password."""
KEY: Final = r"(?<![\w.-])([\w.-]+)"
"""A whole key: `db.password`."""
QUOTED: Final = r""""(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.|'')*'"""
"""A text in double or single quotes, with escapes: `"a b"`, `'it''s'`."""
PAIRS: Final = (
    # env, INI, properties: export KEY=a b
    re.compile(rf"(?m)^[ \t]*(?:export |- )?{KEY}[ \t]*(?:=|:(?!//))(.+)"),
    # libpq, options, attributes: host=db password='a b'
    re.compile(rf"{KEY}[ \t]*=[ \t]*({QUOTED}|\S+)"),
    # Query strings, lists: user=app&password=secret
    re.compile(rf"{KEY}=(?![\"'])([^\s&;,#\"']+)"),
    # ODBC: Uid=app;Pwd={a;b}
    re.compile(rf"{KEY} *=(\{{[^{{}}\n]*\}}|[^;=\n]+)(?=;|\Z)"),
    # Source code, SQL: 'password' => 'secret'
    re.compile(rf"{KEY}[\"']?(?:: *| +(?:=> *)?)({QUOTED})"),
    # redis.conf: requirepass secret
    re.compile(rf"(?m)^[ \t]*{KEY}[ \t]+([^\s=]+?);?[ \t\r]*$"),
    # Options, .netrc: --password secret
    re.compile(r"(?<!\S)(?:--|login +\S+ +)([\w-]+) +([^\s-]\S*)"),
    # XML: <password>secret</password>
    re.compile(r"<([\w.:-]+)(?: [^<>]*)?>([^<]+)</"),
)
"""The formats of a key with its value. They differ in where a value ends."""
COMMENT: Final = re.compile(r"\s[#;].*")
"""The comment in `secret # rotated monthly`."""


@lru_cache(maxsize=4_096)  # each run of a search has mostly the same Secrets
def fields_of(key: str, value: str) -> frozenset[Named]:
    """Return the fields of a value at any depth, both as written and decoded."""
    found, new = {(key, value)}, {(key, value)}
    for _ in range(DEPTH_MAX):
        read = (field for each in new for field in _fields(*each))
        new = {(name, text.strip()) for name, text in read if text.strip(" \t\r\n=|>")} - found
        found |= new
    return frozenset(found - {(key, value)})


def _fields(key: str, text: str) -> Iterator[Named]:
    if "\0" in text:  # binary, such as a key store
        return
    with suppress(ValueError, RecursionError):
        if isinstance(document := json.loads(text, parse_int=str, parse_float=str), dict | list):
            yield from _leaves(key, document, set())
            return
    yield from _of_yaml(key, text)
    for label, body in PEM.findall(text):
        if "PRIVATE" in label:
            yield "private key", "".join(body.split())
    text = PEM.sub("", text).strip()
    yield from _of_base64(key, text)
    yield from _of_uris(text)
    yield from _of_logins(key, text)
    for pattern in PAIRS:
        for name, written in pattern.findall(text):
            yield from ((name, each) for each in _readings(written))


def _of_yaml(key: str, text: str) -> Iterator[Named]:
    """Parse a text as a document. YAML's `BaseLoader` builds no objects, and keeps a password such
    as `0123` as it is written."""
    # YAML has `key: value`, or begins with `- item`.
    if len(text) <= YAML_MAX and re.search(r":\s|^- ", text):
        with suppress(yaml.YAMLError, ValueError, OverflowError, RecursionError):
            for document in yaml.load_all(text, yaml.BaseLoader):
                yield from _leaves(key, document, set())


def _leaves(key: str, node: object, seen: set[int]) -> Iterator[Named]:
    """Yield a document's fields. `seen` has the collections so far, which YAML's aliases may repeat
    without end."""
    if isinstance(node, str):
        yield key, node
    elif isinstance(node, list) and id(node) not in seen:
        seen.add(id(node))
        for item in node:
            yield from _leaves(key, item, seen)
    elif isinstance(node, dict) and id(node) not in seen:
        seen.add(id(node))
        for name, item in node.items():
            if key.lower().endswith("passwords"):  # by user
                yield from _leaves(key, item, seen)
            elif name == "value":  # as in a container's `env`
                named = node.get("name")
                yield from _leaves(named if isinstance(named, str) else key, item, seen)
            else:
                yield from _leaves(name, item, seen)


def _of_base64(key: str, text: str) -> Iterator[Named]:
    with suppress(ValueError):
        decoded = b64decode(text, validate=True).decode()
        if "".join(decoded.split()).isprintable():
            yield key, decoded


def _of_uris(text: str) -> Iterator[Named]:
    """Yield the fields of URIs. Over HTTP, a user without a password or a segment of the path may
    be a token."""
    for found in URI.finditer(text):
        if text.endswith(("http", "https", "nats"), 0, found.start()):
            authority, *segments = found[0].removeprefix("://").partition("?")[0].split("/")
            user = authority.rpartition("@")[0].removesuffix(":")
            yield from (("", unquote(each)) for each in (user, *segments) if ":" not in each)


def _of_logins(key: str, text: str) -> Iterator[Named]:
    passwords = [each for pattern in LOGINS for each in pattern.findall(text)]
    if not passwords and is_password(key, text):
        passwords = re.findall(r"(?m)^[\w.@$+-]*:(?!//)(\S.*)", text)  # user:password
    return (("password", it) for written in passwords for it in (written, *_readings(written)))


def _readings(written: str) -> set[str]:
    """Return a value without its quotes, and with each kind of escapes decoded."""
    text, found = written.strip(), set[str]()
    # Such as "a b", 'a b', or ODBC's {a;b}.
    if re.fullmatch(rf"{QUOTED}|\{{[^:]*\}}", text):
        text = text[1:-1]
    else:
        found.add(COMMENT.sub("", text))
    with suppress(ValueError):
        found.add(json.loads(f'"{text}"'))
    with suppress(ValueError):  # a character's number is too long
        found.add(html.unescape(text))
    # a\"b becomes a"b.
    unescaped = re.sub(r"\\(.)", r"\1", text).replace("''", "'")
    return found | {text, unescaped, unquote(text), unquote_plus(text)}
