"""Takes the server and the credentials from the variables and files of AWS's tools.

botocore finds the credentials. This module only removes the sources that it must not fall back to,
and reads them all again when a variable or a file has changed.
"""

from __future__ import annotations

import errno
import os
import ssl
import subprocess
from contextlib import suppress
from threading import Lock
from typing import Any, Final

import botocore.session
from botocore import UNSIGNED
from botocore.config import Config
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.exceptions import BotoCoreError, ClientError, InvalidRegionError, ProfileNotFound
from botocore.utils import validate_region_name

from conclave.cluster.backups.destination import bucket
from conclave.cluster.backups.destination.bucket import (
    check_endpoint,
    exporting,
    first_variable,
    invalid,
    safe_reason,
)
from conclave.cluster.backups.destination.errors import DestinationError
from conclave.cluster.backups.destination.s3 import models, transport
from conclave.cluster.process import backup_credentials
from conclave.cluster.settings.bucket_variables import own_credentials, variables_for

ATTEMPTS: Final = 3
PROCESS_S = 60.0
"""Time limit of a `credential_process`."""
ROLES: Final = ("container-role", "iam-role")
"""botocore's names for the sources that belong to the machine."""
OLD_FILES: Final = ("ec2-credentials-file", "boto-config")
METADATA: Final = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT")
CA_BUNDLES: Final = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE")
SECRETS: Final = ("AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN")
KEYS: Final = "export AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"


class Session:
    """The client for one bucket. All methods raise `DestinationError`."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._turn = Lock()
        self._profile: str | None = None
        """The profile that has had the credentials, although no variable names it."""
        self._current: tuple[object, Any] | None = None
        """The state of the variables and files, and the client for it."""
        self._credentials: Any = None
        self._files: list[str] = []
        """The credentials file and the configuration file."""
        self.secrets: list[str | None] = []
        self.client()

    def client(self) -> Any:
        """A client with credentials that have not expired."""
        with self._turn:
            backup_credentials.catch_up()
            return self._renewed_client()

    def _renewed_client(self) -> Any:
        if (current := self._current) is None or current[0] != self._state():
            self._current = self._credentials = None
            self._session = botocore.session.Session()
            names = map(self._session.get_config_variable, ("credentials_file", "config_file"))
            self._files = [*map(os.path.expanduser, names)]
            self._current = current = self._state(), self._new_client()
        elif self._credentials is not None:
            self._check_credentials()
        return current[1]

    def _state(self) -> object:
        return variables_for(self._url, os.environ), *map(_stamp, self._files)

    def forget(self) -> None:
        """Ask for the credentials again, because the server has rejected them."""
        self._current = None

    @property
    def renewal(self) -> str:
        """The step that replaces the present credentials."""
        method = self._credentials and self._credentials.method
        if method in (None, "env"):
            return "export new values of AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any token"
        if method in ROLES:
            return f"check the role of this machine, or {KEYS}"
        profile = self._session.profile or "default"
        file = self._files[method != "shared-credentials-file"]
        return f"renew the credentials of the profile {profile} in {file}, or {KEYS}"

    def _configure(self) -> None:
        session = self._session
        session.register_component("data_loader", models.loader())
        named = first_variable("AWS_DEFAULT_PROFILE", "AWS_PROFILE") or self._profile
        if named and "AWS_ACCESS_KEY_ID" not in os.environ:  # it comes before a pod's identity
            session.set_config_variable("profile", named)
        try:
            region = (
                first_variable("AWS_REGION") or session.get_config_variable("region") or "us-east-1"
            )
            validate_region_name(region)
            self._endpoint, self._ca_bundle = _endpoint(session), _ca_bundle(session)
        except BotoCoreError as error:
            fixes = {
                ProfileNotFound: f"add it to {self._files[0]}, or change AWS_PROFILE",
                InvalidRegionError: "export AWS_REGION, such as eu-west-1",
            }
            fix = fixes.get(type(error), f"check {' and '.join(self._files)}")
            raise invalid(safe_reason(str(error), ()), fix) from None
        metadata = first_variable(*METADATA)
        settings = {
            "region": region,
            "ca_bundle": self._ca_bundle,
            "defaults_mode": "legacy",  # `auto` would ask the metadata service for the region
            "ec2_metadata_service_endpoint": metadata,
            "metadata_service_num_attempts": ATTEMPTS if metadata else 0,
        }
        for name, value in settings.items():
            session.set_config_variable(name, value)
        limits = Config(
            connect_timeout=bucket.STALL_S,
            read_timeout=bucket.STALL_S,
            retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
        )
        session.set_default_client_config(limits)  # also of the requests for credentials

    def _new_client(self) -> Any:
        is_anonymous = os.environ.get("AWS_SKIP_SIGNATURE", "").lower() in ("1", "true")
        self._configure()
        if not is_anonymous:
            self._check_credentials()
        config = Config(
            signature_version=UNSIGNED if is_anonymous else None,
            s3={"payload_signing_enabled": True},
            # Many servers lack Amazon's newer checksums.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        try:
            client = self._session.create_client("s3", endpoint_url=self._endpoint, config=config)
        except (BotoCoreError, ValueError) as error:
            fix = f"check the AWS_* variables and {self._files[1]}"
            raise invalid(safe_reason(str(error), self.secrets), fix) from None
        transport.install(client, self._ca_bundle or True)
        return client

    def _check_credentials(self) -> None:
        """Get or refresh them before a request, so that the error is not taken for the bucket's."""
        self.secrets = [*map(os.environ.get, SECRETS)]
        try:
            self._credentials = self._credentials or self._find_credentials()
            frozen = self._credentials and self._credentials.get_frozen_credentials()
        except Exception as error:  # a source's malformed response raises anything
            reason = f"cannot get the credentials: {self._why(error)}"
            fix = f"check their source in the AWS_* variables or in {self._files[1]}"
            raise DestinationError(errno.EACCES, reason, exporting(fix)) from None
        if not (frozen and frozen.access_key and frozen.secret_key):
            raise self._no_credentials()
        self.secrets += [frozen.secret_key, frozen.token]
        values = (frozen.access_key, frozen.secret_key, frozen.token or "")
        if not all(
            isinstance(each, str) and each.isascii() and each.isprintable() for each in values
        ):
            raise invalid("the credentials have a line break or a foreign character", self.renewal)

    def _find_credentials(self) -> Any:
        sources = self._session.get_component("credential_provider")
        for each in (*OLD_FILES, *(ROLES if self._own_source() else ())):
            sources.remove(each)
        sources.get_provider("custom-process")._popen = _LimitedProcess
        found = self._session.get_credentials()
        is_of_files = found and found.method not in ("env", "assume-role-with-web-identity", *ROLES)
        if is_of_files and not self._own_source():
            self._profile = "default"
            backup_credentials.note({"AWS_PROFILE": "default"})
        return found

    def _own_source(self) -> str | None:
        """The variable that names credentials other than the machine's role, even empty ones."""
        if "AWS_ACCESS_KEY_ID" in os.environ:
            return "AWS_ACCESS_KEY_ID"
        own = own_credentials(variables_for(self._url, os.environ))
        return next(iter(own), self._profile and "AWS_PROFILE")

    def _why(self, error: Exception) -> str:
        """The output of a process and the text of an unexpected error may have the secrets."""
        if isinstance(error, subprocess.TimeoutExpired):
            return f"credential_process has not ended within {PROCESS_S:g} s"
        if isinstance(error, BotoCoreError) and error.kwargs.get("provider") == "custom-process":
            return "credential_process has failed"
        if isinstance(error, BotoCoreError | ClientError | OSError):
            return safe_reason(str(error), self.secrets)
        return "their source has a malformed token or response"

    def _no_credentials(self) -> DestinationError:
        reason, fix = f"there are no credentials for {self._url}", f"{KEYS}, or AWS_PROFILE"
        if (source := self._own_source()) in ("AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"):
            reason += f" in {self._files[0]}, and {source} excludes the machine's role"
        elif source:
            reason += ": AWS_ACCESS_KEY_ID is missing or empty"
        elif not first_variable(*METADATA):
            fix += f", or {METADATA[0]} for the role of an EC2 instance"
        return DestinationError(errno.EACCES, reason, exporting(fix))


class _LimitedProcess(subprocess.Popen[bytes]):
    """botocore would wait for ever."""

    def communicate(self, *_: Any, **__: Any) -> tuple[bytes, bytes]:
        with self:
            try:
                return super().communicate(timeout=PROCESS_S)
            finally:
                self.kill()


def _stamp(path: str) -> tuple[int, int, int] | None:
    with suppress(OSError):
        found = os.stat(path)
        return found.st_ino, found.st_ctime_ns, found.st_size
    return None


def _endpoint(session: Any) -> str | None:
    """None = AWS."""
    if session.get_config_variable("ignore_configured_endpoint_urls"):
        return None
    provider = ConfiguredEndpointProvider(session.full_config, session.get_scoped_config(), "s3")
    if not (url := provider.provide() or first_variable("AWS_ENDPOINT")):
        return None
    variables = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")
    name = next((each for each in variables if os.environ.get(each) == url), "endpoint_url")
    check_endpoint(name, url)
    return str(url)


def _ca_bundle(session: Any) -> str | None:
    """The default is the system's. None = botocore's own."""
    if not (named := session.get_config_variable("ca_bundle") or first_variable(*CA_BUNDLES)):
        return ssl.get_default_verify_paths().cafile
    try:
        ssl.create_default_context(cafile=(path := os.path.expanduser(named)))
    except OSError as error:
        why = "it has no certificate" if isinstance(error, ssl.SSLError) else error.strerror
        fix = "export AWS_CA_BUNDLE with the path of a PEM file"
        raise invalid(f"cannot read the CA bundle {named}: {why}", fix) from None
    return str(path)
