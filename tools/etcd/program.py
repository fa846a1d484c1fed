"""The program `conclave-etcd`: a replacement for `etcd` that runs one member, without a supervisor.

It parses the flags (`flag`), checks them together (`settings`), determines the IDs (`bootstrap`),
and runs the member. A command line that cannot be parsed gives exit code 2, and any other failure
of the start gives 1.

It behaves like etcd: it binds its ports before it touches the data, logs when clients are served,
and after a signal it closes in order and ends by that signal.

A running member that cannot continue ends at once with conclave's own exit codes (70 to 72, see
`node.__main__`).
"""

from __future__ import annotations

import os
import platform
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from conclave.cluster.host import systemd
from conclave.node.config import ETCD_VERSION, IN_POD_VARIABLE
from conclave.node.flags.errors import Refused, UsageError
from conclave.node.flags.flag import ParsedFlags, file_of, read
from conclave.node.flags.flag_table import FLAGS, USAGE, help_lines
from conclave.node.flags.restrictions import (
    OF_CLIENTS,
    SHARED_TLS,
    check_beside_file,
    check_spelling,
)
from conclave.node.flags.url import Url, texts
from conclave.node.options.settings import flag_of
from conclave.tools.etcd.data_directory import former_peer_port
from conclave.tools.etcd.journal import Journal, open_targets
from conclave.tools.etcd.listeners import Listeners
from conclave.tools.etcd.peer_settings import peer_warnings
from conclave.tools.etcd.settings import Settings, adjustments, build_settings
from conclave.tools.etcd.subcommands import SUBCOMMANDS, run_subcommand
from conclave.transport.text_file import BadText, read_bytes

if TYPE_CHECKING:
    from conclave.node.__main__ import End

EXIT_FAILED = 1
EXIT_USAGE = 2
INIT = 1
"""The PID of a container's first process. Signals have no default action for it."""
NAME = "conclave-etcd"
TLS_ONLY = ("cert-file", "key-file", *OF_CLIENTS, *SHARED_TLS)
"""Flags without effect at a URL without TLS."""
REFUSED_PROTOCOLS = {"grpc": "http1", "http": "http2"}
"""The only traffic of a URL → the protocol of the other traffic."""
SECURE = "serving client traffic securely"
INSECURE = "serving client traffic insecurely; this is strongly discouraged!"


Prepare = Callable[[ParsedFlags], Settings]
"""Turns flags into settings. The container image passes its own (`tools.image.member`)."""


def usual_settings(parsed: ParsedFlags) -> Settings:
    """Members use this machine's addresses, unless each of them has the network of a pod."""
    return build_settings(parsed, peers_on_network=IN_POD_VARIABLE in os.environ)


def main(
    arguments: Sequence[str] | None = None,
    environment: Mapping[str, str] = os.environ,
    prepare: Prepare = usual_settings,
) -> NoReturn:
    """Run the `conclave-etcd` program; by default, with the arguments of this process."""
    code = EXIT_FAILED
    for number in (signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)  # as programs in Go do
    try:
        code = run(sys.argv[1:] if arguments is None else arguments, environment, prepare)
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)  # a failed member must not run any more code


def run(
    arguments: Sequence[str], environment: Mapping[str, str], prepare: Prepare = usual_settings
) -> int:
    """Run the program, and return its exit code, if it returns."""
    if arguments and arguments[0] in SUBCOMMANDS:
        return run_subcommand(arguments[0], arguments[1:])
    journal = Journal([2], "info", "json")  # until the flags are known
    try:
        path = file_of(arguments, environment, FLAGS)
        parsed = read_file(Path(path), journal) if path else read(arguments, environment, FLAGS)
        if path:
            check_beside_file(arguments, environment, parsed)
        if not parsed.help_wanted and not parsed.switch("version"):
            check_spelling(environment)
    except UsageError as error:
        sys.stderr.write(f"{error}\n{USAGE}\n")
        return EXIT_USAGE
    except (Refused, OSError) as error:
        return refuse(journal, "failed to verify flags", error)
    if parsed.help_wanted:
        sys.stderr.write(f"{USAGE}\n")
        sys.stdout.write("\n".join(help_lines()) + "\n")
        return 0
    if parsed.switch("version"):
        sys.stdout.write("\n".join(version_lines()) + "\n")
        return 0
    return start(arguments, parsed, journal, prepare)


def read_file(path: Path, journal: Journal) -> ParsedFlags:
    """Read a configuration file. As in etcd, all other flags are ignored.

    Raises:
        Refused: the file has an invalid or unsupported value.
        OSError: the file cannot be read.
    """
    from conclave.node.flags.config_file import words_of  # loads a YAML parser

    try:
        content = read_bytes(path)
    except BadText as error:
        raise Refused(error.message, error.hint) from error
    try:
        parsed = read(words_of(content, str(path)), {}, FLAGS, lenient=True)  # as etcd reads it
    except UsageError as error:
        raise Refused(f"{path}: {error}") from error
    what = (
        "loaded server configuration, other configuration command line flags and environment "
        "variables will be ignored if provided"
    )
    journal.write("info", what, {"path": str(path)})
    return parsed


def start(arguments: Sequence[str], parsed: ParsedFlags, journal: Journal, prepare: Prepare) -> int:
    """Start the member, and return the exit code, unless a signal ends it."""
    for message, facts in (*parsed.warnings, *peer_warnings(parsed)):
        journal.write("warn", message, facts)
    for setting, value, message in adjustments(parsed):
        journal.write("warn", message, {"flag": flag_of(setting), "value-in-effect": value})
    shared = SHARED_TLS if any(url.secure for url in parsed.urls("listen-peer-urls")) else ()
    given = [name for name in TLS_ONLY if name in parsed.set_by_user and name not in shared]
    ignored = " ".join(f"--{name}" for name in given)
    urls = parsed.urls("listen-client-urls") + parsed.urls("listen-client-http-urls")
    for url in urls if ignored else ():
        if not url.secure:
            what = "scheme is http while TLS flags are set; ignoring them for this URL"
            journal.write("warn", what, {"client-url": url.text, "flags": ignored})
    try:
        settings = prepare(parsed)
        targets = open_targets(settings.log_outputs)
    except (Refused, OSError) as error:
        return refuse(journal, "failed to verify flags", error)
    journal = Journal(targets, settings.log_level, settings.log_format)
    journal.write("info", "Running: ", {"args": [NAME, *arguments]})
    if "data-dir" not in parsed.set_by_user:
        default = {"data-dir": str(settings.directory)}
        journal.write("warn", "'data-dir' was empty; using default", default)
    journal.write(
        "info", "configuring peer listeners", listening("peer", settings.peer_listen_urls)
    )
    journal.write("info", "configuring client listeners", listening("client", settings.client_urls))
    try:
        # Bind first, so that the data directory records no peer URL whose port cannot be bound.
        with closing(Listeners(settings, former_peer_port(settings.directory))) as listeners:
            end = run_member(listeners, journal)
    except (Refused, OSError) as error:
        return refuse(journal, "failed to start etcd", error)
    journal.write("info", "closed etcd server")
    if end.signal:
        end_by_signal(end.signal)
    return 0 if end.removed else end.code and EXIT_FAILED


def run_member(listeners: Listeners, journal: Journal) -> End:
    """Run the member behind these sockets until it ends.

    Raises:
        Refused, OSError: its data directory or its cluster cannot be used.
    """
    # Imported here, so that --help and --version start fast.
    from conclave.node.__main__ import ProcessContext, run_until_end
    from conclave.node.api.server import ListeningSocket
    from conclave.node.kernel import name_process
    from conclave.node.peers.ports import PeerPorts
    from conclave.tools.etcd.bootstrap import bootstrap, node_config
    from conclave.tools.etcd.start_progress import StartProgress
    from conclave.transport.mesh.tunnel.process import Tunnel

    settings = listeners.settings
    os.umask(0o077)  # the data is for this user alone
    start = StartProgress(os.environ.get(systemd.NOTIFY_SOCKET, ""))
    with start.listening():
        data_dir, record = bootstrap(settings, journal)
        config = node_config(settings, data_dir, record)

    def serving() -> None:
        for url in settings.peer_listen_urls:
            journal.write("info", "serving peer traffic", {"address": url.address})
        for url in settings.metrics_urls:
            journal.write("info", "serving metrics", {"address": url.text})
        if not record.served:
            data_dir.save(replace(record, served=True))

    def ready() -> None:
        start.end()
        report_ready(journal, settings)

    journal.on_serving, journal.ready = serving, ready
    name_process(NAME)
    listening_sockets = tuple(
        ListeningSocket(
            each.socket,
            each.url.secure,
            each.metrics_only,
            after_users=each.after_users,
            tls_optional=each.tls_optional,
            refused_protocol=REFUSED_PROTOCOLS.get(each.url.traffic, ""),
        )
        for each in listeners.clients
    )
    start.watch(data_dir.database)
    peer_ports = PeerPorts(
        plain=[bound for bound, url in listeners.peers if not url.secure],
        secure=[bound for bound, url in listeners.peers if url.secure],
        tunnel=Tunnel(settings.peer_tls, str(settings.directory), journal.write),
    )
    context = ProcessContext(journal, listening_sockets=listening_sockets, peer_ports=peer_ports)
    with start.listening(), closing(peer_ports.tunnel):
        return run_until_end(config, context)


def end_by_signal(number: int) -> None:
    """End by the signal that was received. The first process of a container returns instead,
    because signals have no default action there."""
    if os.getpid() != INIT:
        sys.stdout.flush()
        sys.stderr.flush()
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)


def report_ready(journal: Journal, settings: Settings) -> None:
    """Log the lines that programs wait for, and notify the init daemon."""
    urls = {"ClientURLs": list(texts(settings.advertised_urls)), "Name": settings.name}
    journal.write(
        "info",
        "published local member to cluster through raft",
        {"local-member-attributes": urls},
    )
    notify(journal)
    for url in settings.client_urls:
        journal.write("info", "ready to serve client requests")
        facts = {"traffic": url.traffic, "address": url.address}
        journal.write("info", SECURE if url.secure else INSECURE, facts)


def notify(journal: Journal) -> None:
    """Tell an init daemon (systemd's Type=notify) that the member is ready."""
    address = os.environ.get(systemd.NOTIFY_SOCKET, "")
    if not address:
        return
    journal.write("info", "notifying init daemon")
    systemd.notify(address, "READY=1")


def refuse(journal: Journal, message: str, error: Refused | OSError) -> int:
    """Log why the member cannot start."""
    facts = {"error": describe(error)}
    if isinstance(error, Refused) and error.hint:
        facts["hint"] = error.hint
    journal.write("fatal", message, facts)
    return EXIT_FAILED


def describe(error: Refused | OSError) -> str:
    """Return the error as text, with the name of the file if there is one."""
    if isinstance(error, Refused) or not error.strerror:
        return str(error)
    return f"{error.filename}: {error.strerror.lower()}" if error.filename else error.strerror


def listening(what: str, urls: Sequence[Url]) -> dict[str, list[str]]:
    """Return the facts of a log line about listeners."""
    return {f"listen-{what}-urls": list(texts(urls))}


def version_lines() -> list[str]:
    """Return the output of `--version`: the version of etcd that is served, and conclave's."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        own = version("conclave-cluster")
    except PackageNotFoundError:
        own = "0"
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return [
        f"etcd Version: {ETCD_VERSION}",
        f"Git SHA: conclave-{own}",
        f"Go Version: none (Python {platform.python_version()})",
        f"Go OS/Arch: {sys.platform}/{machine}",
    ]
