"""Access tokens: maps the token of a request to a user.

    simple   Authenticate goes through the log, and every member stores (token, user)
    JWT      the member that the client has asked signs the token (`node.auth.jwt_tokens`)

A simple token consists of random letters and the index of the entry that assigned it. The index
shows a member whether it has already applied that entry. Tokens expire after a time without use, by
each member's own clock. They are kept in memory only: after a restart or an installed snapshot,
clients authenticate again.

The supervisor has a token of its own, with which it acts as the member itself.

Source: etcd server/auth/simple_token.go.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from hmac import compare_digest

from conclave.node.machine.answer import TokenChange, TokenChangeKind
from conclave.node.machine.envelope import MEMBER, Credential

TOKENS_MAX = 65_536
"""Above this number, the token that was unused for longest is dropped."""


class CannotSign(Exception):
    """There is a public key, but no private key."""


class Tokens:
    """A kind of token: simple or signed."""

    simple: bool
    """Whether the log assigns the tokens."""

    def find(self, token: str, revision: int) -> Credential | None:
        """The token's user; None = unknown. `revision` is the current one of users and roles."""
        raise NotImplementedError

    def sign(self, name: str, revision: int) -> str:
        """A signed token.

        Raises:
            CannotSign: this member can only verify tokens.
        """
        raise NotImplementedError

    def note(self, changes: Iterable[TokenChange]) -> None:
        """An applied entry has assigned or revoked tokens."""

    def expire(self) -> None:
        """Drop expired tokens."""

    def clear(self) -> None:
        """Drop all tokens, because a snapshot has replaced entries that may have revoked some."""


class SimpleTokens(Tokens):
    """Tokens that every member keeps in memory."""

    simple = True

    def __init__(self, ttl_seconds: float, clock: Callable[[], float]) -> None:
        """Tokens expire `ttl_seconds` after their last use. `clock` is monotonic."""
        self._ttl_seconds = ttl_seconds
        self._clock = clock
        # Token to (user, expiry time), ordered by expiry time, because all have the same TTL.
        self._tokens: OrderedDict[str, tuple[str, float]] = OrderedDict()

    def __len__(self) -> int:
        """Number of known tokens."""
        return len(self._tokens)

    def find(self, token: str, revision: int) -> Credential | None:
        """The token's user; None = unknown. This counts as a use."""
        found = self._tokens.get(token)
        if found is None:
            return None
        now = self._clock()
        name, end = found
        if end <= now:
            del self._tokens[token]
            return None
        self._store(token, name, now)
        return Credential(name, revision)

    def note(self, changes: Iterable[TokenChange]) -> None:
        for change in changes:
            match change.kind:
                case TokenChangeKind.ASSIGNED:
                    self._store(change.token, change.name, self._clock())
                case TokenChangeKind.USER_REVOKED:
                    for token, (name, _) in list(self._tokens.items()):
                        if name == change.name:
                            del self._tokens[token]
                case TokenChangeKind.ALL_REVOKED:
                    self._tokens.clear()

    def expire(self) -> None:
        now = self._clock()
        while self._tokens:
            token, (_, end) = next(iter(self._tokens.items()))
            if end > now:
                return
            del self._tokens[token]

    def clear(self) -> None:
        self._tokens.clear()

    def _store(self, token: str, name: str, now: float) -> None:
        self._tokens[token] = (name, now + self._ttl_seconds)
        self._tokens.move_to_end(token)
        if len(self._tokens) > TOKENS_MAX:
            self._tokens.popitem(last=False)


class TokenAuthenticator:
    """Maps a token to a user, or to the member itself."""

    def __init__(self, kind: Tokens, own: str = "") -> None:
        """`own` is the supervisor's token; "" = none."""
        self.kind = kind
        self._own = own.encode()

    def find(self, token: str, revision: int) -> Credential | None:
        """The token's credential; None = unknown."""
        found = self.kind.find(token, revision)
        if found is None and self._own and compare_digest(token.encode(), self._own):
            return MEMBER
        return found


def assigned_at(token: str) -> int | None:
    """The entry index that a simple token contains; None = it contains none."""
    word, dot, index = token.partition(".")
    if not word or not dot or not index.isascii() or not index.isdigit():
        return None
    return int(index[:20])
