"""Made-up secrets of several lengths and shapes, and a search for their parts in any output."""

import html
import re
from base64 import b64encode
from contextlib import suppress
from random import Random
from string import ascii_letters, digits
from urllib.parse import unquote

PART = 8


def planted(seed):
    """Return secrets by the names of their variables. Another seed gives other values."""
    random = Random(seed)

    def text(length, signs=ascii_letters + digits):
        return "".join(random.choices(signs, k=length))

    return {
        "SHORT": text(8),
        "DSN": text(40),
        "HEX_TOKEN": text(32, "0123456789abcdef"),
        "QUOTED": "".join(text(9) + sign for sign in "\"\\' é<&$ж%") + text(9),
        "LINES": "\n".join(text(length) for length in (64, 5, 64, 30)),
        "LONG": text(2_500),
        "DB_PASSWORD": "-".join(text(5, "bcdfgjkqvwxz") for _ in range(6)),
        "WEAK_PASSWORD": text(12, "bcdfgjkqvwxz"),
    }


PLANTED = planted(0)


def leaks(output, secrets):
    """Return each secret of which the output has `PART` characters, with the text around them."""
    texts = output, html.unescape(output), unquote(output), _unescaped(html.unescape(output))
    parts = {text[at : at + PART] for text in set(texts) for at in range(len(text))}
    found = []
    for name, value in secrets.items():
        encoded = [b64encode(value.encode()[skipped:]).decode().rstrip("=") for skipped in range(3)]
        own = (form[at : at + PART] for form in (value, *encoded) for at in range(len(form) - 7))
        if part := next((each for each in own if each in parts), None):
            text = next(each for each in texts if part in each)
            at = text.index(part)
            found.append((name, text[max(0, at - 60) : at + 40]))
    return found


def _unescaped(text):
    def character(escape):
        with suppress(ValueError):
            return escape[0].encode().decode("unicode_escape")
        return escape[0]

    for _ in range(2):  # JSON in JSON
        text = re.sub(r"\\(?:u[0-9a-f]{4}|[n\"'\\])", character, text)
    return text
