"""`conclave dashboard`: a live view of the cluster in the browser."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

import click

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.host.ownership import open_new, open_trusted
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import PathType

DISPLAYS = ("DISPLAY", "WAYLAND_DISPLAY")
FOLDER = Path("drills")
"""The usual folder of the user's drills."""


@click.command("dashboard", cls=Command)
@click.option(
    "--port", type=click.IntRange(0, 65_535), help="Port to listen on; 0 picks a free port."
)
@click.option("--no-open", is_flag=True, help="Print the URL instead of opening a browser.")
@click.option(
    "--drills",
    type=PathType(exists=True, file_okay=False, path_type=Path),
    metavar="DIRECTORY",
    help="Directory of drill files (YAML) that the dashboard can run.  [default: ./drills, also if "
    "it is created later]",
)
@click.option("--close", is_flag=True, help="Stop serving the dashboard.")
@pass_session
def dashboard_command(
    session: Session, port: int | None, no_open: bool, drills: Path | None, close: bool
) -> None:
    """Serve a web dashboard on the loopback interface, and open it in a browser.

    The URL can be used once, by one browser, and expires after ten minutes. The dashboard is served
    again after the cluster restarts.
    """
    client = connect(session)
    directory, offered = ("", "") if close else offer(session, drills or FOLDER)
    answer = client.dashboard(port, close, directory, drills=offered)
    document = {"schema": "conclave/dashboard.v1", **answer}
    if close:
        session.done(
            document, ["dashboard closed" if answer["closed"] else "the dashboard was not open"]
        )
        return
    url = answer["url"]
    assert url is not None  # it is open
    opened = not (no_open or session.json) and open_browser(
        url, describe(client.name).socket.with_name("dashboard.html")
    )
    session.result(document, ["opened in your browser" if opened else url])


def offer(session: Session, folder: Path) -> tuple[str, str]:
    """The working directory and the folder of drills, as the method `dashboard` takes them. The
    folder need not exist yet: the supervisor checks it at each use."""
    try:
        directory = os.getcwd()
        os.path.join(directory, folder).encode()
        with suppress(FileNotFoundError):
            os.close(open_trusted(folder))
    except OSError as error:  # also another account's folder, because drills can run commands
        reason = error.strerror
    except UnicodeEncodeError:
        reason = "the path is not valid UTF-8"
    else:
        return directory, str(folder)
    if os.path.lexists(folder):
        session.note(f"ignoring the drills in {folder}: {reason}")
    return "", ""


def open_browser(url: str, file: Path) -> bool:
    """Open `url` in the user's browser; False = there is no display or terminal.

    All users can read the arguments of a process, so the browser gets a file that redirects to the
    secret address. The file is deleted with the runtime directory of the cluster.
    """
    if not sys.stdout.isatty() or not any(os.environ.get(name) for name in DISPLAYS):
        return False
    import webbrowser

    with open(open_new(file), "w", encoding="utf-8") as page:
        page.write(f'<!doctype html><meta http-equiv="refresh" content="0; url={url}">\n')
    return webbrowser.open(file.as_uri())
