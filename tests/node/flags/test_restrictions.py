"""A setting that restricts access is enforced, or the member does not start."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from conclave.node.flags.config_file import words_of
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import ParsedFlags, read
from conclave.node.flags.flag_table import FLAGS
from conclave.tools.etcd.program import EXIT_FAILED, run
from conclave.tools.etcd.settings import Settings, build_settings

HTTPS = "listen-client-urls: https://127.0.0.1:1\nadvertise-client-urls: https://127.0.0.1:1\n"
FILES = "cert-file: c, key-file: k, trusted-ca-file: ca"
ACCEPTED = "the flags were accepted"


def settings_of(text: str) -> Settings:
    return build_settings(read(words_of(text), {}, FLAGS, lenient=True))


@pytest.mark.parametrize(
    "text",
    [
        f"client-transport-security: {{{FILES}, allowed-cn: [a, b]}}",
        f"Client-Transport-Security: {{{FILES}, Allowed-CN: [a, b]}}",
        f"client-transport-security: {{{FILES}, allowed-cn: 'a,b'}}",
        f"client-transport-security: {{{FILES}, allowed-cn: [a, b], "
        "skip-client-san-verification: true}",
    ],
)
def test_allowed_names_of_clients_reach_the_member(text: str) -> None:
    tls = settings_of(HTTPS + text).tls

    assert tls is not None
    assert tls.allowed_common_names == ("a", "b")


def test_keys_count_in_any_letter_case() -> None:
    assert settings_of("Host-Whitelist: a.example").limits.host_whitelist == ("a.example",)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("client-transport-security: {allowed-cns: [a]}", "unknown key .*allowed-cns"),
        ("client-transport-security: {allowed_hostname: [a]}", "did you mean allowed-hostname"),
        ("client-transport-security: {crl: r}", "unknown key client-transport-security.crl"),
        ("client-transport-security: {name: a}", "unknown key"),
        ("peer-transport-security: {cipher-suites: [a]}", "unknown key"),
        ("client-transport-security: [{client-cert-auth: true}]", "must be a YAML mapping"),
        ("client-transport-securty: {client-cert-auth: true}", "client-transport-security"),
        ("peer_transport_security: {client-cert-auth: true}", "peer-transport-security"),
        ("security: {allowed-cn: [a]}", "unknown key security"),
        ("allowed-cn: [a]", "belongs in client-transport-security"),
        ("crl-file: r", "unknown key crl-file"),
        ("host-whitelst: a", "did you mean host-whitelist"),
        ("tls_min_version: TLS1.3", "did you mean tls-min-version"),
        ("ClientTLSInfo: {CRLFile: r}", "unknown key clienttlsinfo"),
        ("HostWhitelist: {a: {}}", "did you mean host-whitelist"),
        ("client-transport-security: {allowed-cn: ['Doe, Jane']}", "comma"),
        ("peer-transport-security: {allowed-cn: ['']}", "empty"),
        ("client-transport-security: {client-cert-auth: true}\nclient-cert-auth: false", "twice"),
        (
            f"{HTTPS}client-transport-security: {{cert-file: c, key-file: k, allowed-cn: [a]}}",
            "requires --trusted-ca-file",
        ),
        (
            f"{HTTPS}client-transport-security: {{{FILES}, allowed-cn: a, allowed-hostname: b}}",
            "mutually exclusive",
        ),
    ],
)
def test_file_with_a_restriction_that_would_be_lost_is_refused(text: str, reason: str) -> None:
    with pytest.raises(Refused, match=reason):
        settings_of(text)


@pytest.mark.parametrize(
    "line",
    [
        "--client-cert-auth",
        "--trusted-ca-file=ca",
        "--client-crl-file=r",
        "--client-cert-allowed-cn=a",
        "--client-cert-allowed-hostname=a",
        "--peer-client-cert-auth",
        "--peer-trusted-ca-file=ca --peer-auto-tls",
        "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca --peer-cert-allowed-cn=a",
        "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca --peer-crl-file=r",
        "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-client-cert-auth",
    ],
)
def test_restriction_that_no_listener_enforces_is_refused(line: str) -> None:
    with pytest.raises(Refused, match="would have no effect"):
        build_settings(read(line.split(), {}, FLAGS))


def reason_of(
    arguments: list[str], variables: dict[str, str], log: pytest.CaptureFixture[str]
) -> str:
    """Why the program does not start. It never gets as far as a port."""

    def stop(_: ParsedFlags) -> Settings:
        raise Refused(ACCEPTED)

    assert run(arguments, variables, stop) == EXIT_FAILED
    return str(json.loads(log.readouterr().err.splitlines()[-1])["error"])


@pytest.mark.parametrize(
    ("variable", "reason"),
    [
        ("ETCD_CLIENT_CERT_AUHT", "did you mean ETCD_CLIENT_CERT_AUTH?"),
        ("ETCD_PEER_CERT_ALLOWED_CNS", "unrecognized environment variable"),
        ("ETCD_HOST_WHITE_LIST", "did you mean ETCD_HOST_WHITELIST?"),
        ("ETCD_ROOT_PASSWORD", "works only in conclave's container image"),
        ("ETCD_ROOT_PASWORD", "did you mean ETCD_ROOT_PASSWORD?"),
        ("ETCD_PASSWORD", ACCEPTED),
        ("ETCD_CA_FILE", ACCEPTED),
        ("ETCD_HOST", ACCEPTED),
        ("ETCD_CLIENT_CERT", ACCEPTED),
        ("ETCD_CLIENT_CERT_FILE", ACCEPTED),
        ("ETCD_TRUSTED_CA_FLIE", "did you mean ETCD_TRUSTED_CA_FILE?"),
        ("ETCD_PORT_2379_TCP", ACCEPTED),
    ],
)
def test_only_a_misspelt_restriction_among_unknown_variables_is_refused(
    variable: str, reason: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert reason in reason_of([], {variable: "true"}, capfd)


def test_former_name_of_the_trusted_ca_is_refused(capfd: pytest.CaptureFixture[str]) -> None:
    variables = {"ETCD_CERT_FILE": "server.crt", "ETCD_CA_FILE": "ca.crt"}

    assert "did you mean ETCD_TRUSTED_CA_FILE?" in reason_of([], variables, capfd)


def test_password_of_a_client_is_not_logged() -> None:
    ((_, facts),) = read([], {"ETCD_PASSWORD": "hunter2"}, FLAGS).warnings

    assert facts == {"environment-variable": "ETCD_PASSWORD=(hidden)"}


@pytest.mark.parametrize(
    ("flags", "variables", "reason"),
    [
        (["--client-cert-auth"], {}, "--client-cert-auth would have no effect"),
        ([], {"ETCD_HOST_WHITELIST": "b"}, "ETCD_HOST_WHITELIST would have no effect"),
        ([], {"ETCD_ENABLE_GRPC_GATEWAY": "false"}, "would have no effect"),
        (["--host-whitelist=a", "--name=b"], {"ETCD_CLIENT_CERT_AUTH": "false"}, ACCEPTED),
    ],
)
def test_restriction_beside_a_configuration_file_must_be_in_the_file(
    flags: list[str],
    variables: dict[str, str],
    reason: str,
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / "etcd.yml").write_text("host-whitelist: a\n")

    assert reason in reason_of([f"--config-file={tmp_path}/etcd.yml", *flags], variables, capfd)
