"""The options of stand-ins: `--file` and `--unmounted` for `deployment`, and `--image`."""

from __future__ import annotations

from collections.abc import Sequence

import click


def _as_mapping(_: click.Context, __: click.Parameter, texts: Sequence[str]) -> dict[str, str]:
    files = {}
    for text in texts:
        path, _sign, local = text.partition("=")
        if not (path.startswith("/") and local):
            raise click.BadParameter(f"{text!r} must have the form /PATH/IN/CONTAINER=LOCAL")
        files[path] = local
    return files


def _as_images(_: click.Context, __: click.Parameter, texts: Sequence[str]) -> dict[str, str]:
    images = {}
    for text in texts:
        pattern, _sign, command = text.partition("=")
        if not (pattern and command):
            raise click.BadParameter(f"{text!r} must have the form IMAGE=COMMAND")
        images[pattern] = command
    return images


image_option = click.option(
    "--image",
    "images",
    metavar="IMAGE=COMMAND",
    multiple=True,
    callback=_as_images,
    help="Run a local program in each pod with this image, such as '*/etcd:*=etcd'. Repeatable.",
)
file_option = click.option(
    "--file",
    "files",
    metavar="PATH=LOCAL",
    multiple=True,
    callback=_as_mapping,
    help="Copy a local file or directory to this path of the Deployment's container, as an init "
    "container would. Repeatable.",
)
unmounted_option = click.option(
    "--unmounted",
    metavar="PATH",
    multiple=True,
    help="Do not mount the container's volume at this path. The program can then change this "
    "machine's files there. Repeatable.",
)
