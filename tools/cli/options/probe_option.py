"""Parses `--probe` and `--budget`, for `conclave run` and `conclave service add`.

A probe is a check that is repeated to measure the outages of a service. Several probes need names:
`--probe read=CHECK --probe write=CHECK`. The budget limits what a drill may cost the service.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

import click

from conclave.cluster.model.service_settings.settings import URL
from conclave.cluster.model.service_settings.validation import PROBE_NAME
from conclave.tools.cli.framework.command import Function

NAMED: Final = re.compile(rf"({PROBE_NAME.pattern})=(.*)", re.DOTALL)


def probe_option(purpose: str) -> Callable[[Function], Function]:
    """Return the option `--probe`. Its value maps the names of probes to their checks."""
    return click.option(
        "--probe",
        "probes",
        metavar="CHECK",
        multiple=True,
        callback=lambda _context, _option, texts: read_probes(texts),
        help=f"{purpose} For multiple probes, repeat as NAME=CHECK.",
    )


def read_probes(texts: Sequence[str]) -> dict[str, str]:
    """Return the checks by name. A single probe may have no name, and gets "".

    `MODE=fast ./check.sh` is a shell command with a variable. So `NAME=` before a command counts
    as a name only if there are several probes.

    Raises:
        click.BadParameter: one of several has no name, or two have the same.
    """
    found = dict[str, str]()
    for text in texts:
        named = NAMED.fullmatch(text)
        if len(texts) == 1 and not (named and URL.match(named[2])):
            return {"": text}
        if named is None:
            raise click.BadParameter(
                f"{text!r}: multiple probes must be named, such as read={text}"
            )
        if named[1] in found:
            raise click.BadParameter(f"duplicate probe name {named[1]!r}")
        found[named[1]] = named[2]
    return found


def budget_of(limits: Sequence[str]) -> dict[str, float]:
    """The fields of a service's budget, from texts such as `unavailable_max=1s`.

    Raises:
        click.BadParameter: there is no such limit, or its value cannot be read.
    """
    from conclave.tools.scenario.plan.notation import fields_of, quantity_of
    from conclave.tools.scenario.plan.service import ServiceBudget

    known, found = fields_of(ServiceBudget), dict[str, float]()
    for text in limits:
        name, _, value = text.partition("=")
        if name not in known:
            raise click.BadParameter(f"{text!r}: use {', '.join(known)}", param_hint="--budget")
        field = known[name].name
        try:
            found[field] = quantity_of(field).read(value)
        except ValueError as error:
            raise click.BadParameter(f"{text!r}: {error}", param_hint="--budget") from error
    return found
