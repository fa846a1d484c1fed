"""Turns botocore's errors into those of a destination, with a hint."""

from __future__ import annotations

import errno
from typing import Any, Final
from urllib.parse import urlsplit

from botocore import exceptions

from conclave.cluster.backups.destination.bucket import exporting, safe_reason
from conclave.cluster.backups.destination.errors import DestinationError, ObjectError
from conclave.cluster.backups.destination.s3.session import Session
from conclave.cluster.backups.destination.s3.transport import first_cause
from conclave.cluster.model.hints import Hint

REJECTED: Final = frozenset(
    {
        "ExpiredToken",
        "InvalidAccessKeyId",
        "InvalidSecurity",
        "InvalidToken",
        "InvalidTokenId",
        "SignatureDoesNotMatch",
        "TokenRefreshRequired",
    }
)
WRONG_REGION: Final = frozenset(
    {
        "AuthorizationHeaderMalformed",
        "IllegalLocationConstraintException",
        "InvalidRegion",
        "InvalidRegionName",
        "PermanentRedirect",
    }
)
SERVER_HINT: Final = Hint("check the server, the network and AWS_ENDPOINT_URL")
BROKEN_OFF: Final = (exceptions.IncompleteReadError, exceptions.ResponseStreamingError)


class BrokenOff(DestinationError):
    """The connection has ended within the body of a response."""


def status_of(response: dict[str, Any]) -> int:
    """A failure within the response to a bulk deletion has none."""
    return int(response.get("ResponseMetadata", {}).get("HTTPStatusCode", 403))


def refusal(response: dict[str, Any], session: Session, action: str, url: str | None) -> OSError:
    """The error for a response.

    Args:
        action: the right that the request needs, such as `s3:GetObject`.
        url: of the object that is read or deleted; None = the request concerns all.
    """
    error, status = response.get("Error", {}), status_of(response)
    code = str(error.get("Code") or status)
    reason = f"{safe_reason(error.get('Message') or 'it is refused', session.secrets)} ({code})"
    if code in REJECTED or status == 401:
        session.forget()
        return DestinationError(errno.EACCES, reason, exporting(session.renewal))
    if code in WRONG_REGION or status in (301, 307):
        headers = response["ResponseMetadata"]["HTTPHeaders"]
        region = error.get("Region") or headers.get("x-amz-bucket-region") or "REGION"
        fix = f"export AWS_REGION={region}, and any AWS_ENDPOINT_URL of that region"
        return DestinationError(errno.EINVAL, reason, exporting(fix))
    if code == "RequestTimeTooSkewed":
        return DestinationError(errno.EINVAL, reason, Hint("set the clock of this machine"))
    if code == "NoSuchBucket" or (status == 404 and action == "s3:ListBucket"):
        fix = "create the bucket, or check its name and AWS_ENDPOINT_URL"
        return DestinationError(errno.ENXIO, reason, Hint(fix))
    if status == 404 and url:
        return FileNotFoundError(errno.ENOENT, reason)
    if status >= 500 or status in (408, 429) or code in ("RequestTimeout", "SlowDown"):
        return DestinationError(errno.EIO, reason, SERVER_HINT)
    number, hint = errno.EACCES if status == 403 else errno.EINVAL, Hint(_fix(code, status, action))
    found = (
        ObjectError(number, reason, hint, url) if url else DestinationError(number, reason, hint)
    )
    found.right = action if status == 403 else None
    return found


def _fix(code: str, status: int, action: str) -> str:
    if code == "InvalidObjectState":
        return "restore the object from its archive class, and exempt the backups from that rule"
    if code.startswith("KMS."):
        return "enable the KMS key, and allow these credentials to use it"
    if status != 403:
        return "check the bucket's settings for encryption and Object Lock"
    lock = ", or wait until the object's lock ends" if action == "s3:DeleteObject" else ""
    return f"allow {action} for these credentials{lock}"


def no_response(error: Exception, session: Session, endpoint: str) -> DestinationError:
    """The error for a request that has failed in this process, or on its way."""
    cause = first_cause(error)
    why = getattr(cause, "verify_message", None) or getattr(cause, "strerror", None) or cause
    why = safe_reason(str(why), session.secrets)
    server = "://".join(urlsplit(endpoint)[:2])
    if isinstance(error, exceptions.SSLError):
        fix = "check AWS_ENDPOINT_URL, and for a private CA export AWS_CA_BUNDLE"
        return DestinationError(errno.EINVAL, f"no TLS with {server}: {why}", exporting(fix))
    if isinstance(error, exceptions.ProxyConnectionError):
        fix = "check HTTPS_PROXY, HTTP_PROXY and NO_PROXY"
        return DestinationError(errno.EHOSTUNREACH, f"the proxy has failed: {why}", exporting(fix))
    if isinstance(error, exceptions.ParamValidationError):
        return DestinationError(errno.EINVAL, why, Hint("check the name of the bucket"))
    if isinstance(error, BROKEN_OFF) and not isinstance(cause, TimeoutError):
        return BrokenOff(errno.EHOSTUNREACH, f"no response from {server}: {why}", SERVER_HINT)
    why = "timed out" if isinstance(cause, TimeoutError) else why
    return DestinationError(errno.EHOSTUNREACH, f"no response from {server}: {why}", SERVER_HINT)
