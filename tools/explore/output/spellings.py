"""How the clients of Go, Java, Python, Node.js and Rust write the errors that faults cause.

Most clients keep the server's text. `cluster.traffic` has the texts that the proxy sends.
"""

from __future__ import annotations

import re
from typing import Final


def any_of(*patterns: str) -> re.Pattern[str]:
    """Return a pattern that matches where one of these does."""
    return re.compile("|".join(patterns))


def _http_status(codes: str) -> str:
    """A bare number may be a wrong result, so a word or the expected status has to be near it."""
    return (
        rf"(?i:(?:http|status|code|returned error)(?:[ /_-](?:error|code|1\.1|is|was))?)"
        rf"\W{{1,4}}(?:{codes})\b|(?:Exception: \(|Response \[)(?:{codes})\b"
    )


SERVER_ERROR: Final = any_of(
    # The texts of etcd and of the API server.
    r"etcdserver: (?:request timed out|no leader)|error reading from server: EOF",
    r"request did not complete within|(?i:too ?many ?requests)",
    # gRPC's status in Go, Rust, Java, Python and Node.js.
    r"[Cc]ode\W{1,4}Unavailable|status: Unavailable|service is currently unavailable",
    r"\bUNAVAILABLE\b|GRPCUnavailableError",
    # python-etcd3 and aetcd drop the text. Node.js's etcd3 stops calling after three errors.
    r"ConnectionFailedError|NoServerAvailableError|etcd connection failed",
    r"BrokenCircuitError|circuit breaker is open",
)
"""A timeout or a rejection."""
HTTP_ERROR: Final = any_of(
    _http_status("429|50[0234]"),
    r"(?i:service ?unavailable|gateway ?time-?out|internal ?server ?error|bad gateway)",
    r"\b50[0234] Server Error",
)
"""The same without its text, from a client of HTTP, or from a service that passes it on."""
UNEXPECTED_STATUS: Final = any_of(
    r"\b50[0234]\b\D{1,24}\b20[014]\b|\b20[014]\b\D{1,24}\b50[0234]\b"
)
"""A test compares a service's status, as in `assert 503 == 200`."""
COMPACTED: Final = any_of(
    r"revision has been compacted|Compacted(?:Error|Exception)|ErrCompacted",
    r"too old resource version|provided watch is too old|\b410\W{1,3}(?:Gone|Expired)",
    r"Watcher canceled|Error: Gone\b",
    _http_status("410"),
)
DISCONNECTED: Final = any_of(
    r"(?i:connection ?(?:was )?(?:refused|reset|closed|aborted|broken))|\bECONN(?:REFUSED|RESET)\b",
    r"(?i:(?:failed to|couldn't|unable to) connect|closed connection|empty reply|broken pipe)",
    r"ConnectException|header parser received no bytes|NoHttpResponse|[Uu]nexpected end of",
    r"socket hang up|fetch failed|Premature close|IncompleteMessage|IncompleteRead",
    r"(?m:: (?:unexpected )?EOF\"?$)|Server disconnected|ended prematurely|failed calling webhook",
)
"""The other end of a connection is down."""
DEADLINE: Final = any_of(
    r"(?i:deadline[ _]?ex(?:ceeded|pired))|Timeout expired|ConnectionTimeoutError|ReadTimeout"
)
"""A client's own time limit for a request. A lock that is never released also ends in this way."""
REFUSALS: Final = (
    any_of(r"(?i:already ?exists)"),
    any_of(r"Conflict|has been modified"),
    any_of(r"(?i:not ?found)"),
)
"""The server's responses to a write that it has applied before."""
