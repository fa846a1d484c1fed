"""Writes metrics as Prometheus text with Go's spelling of numbers: `1`, not `1.0`.

Shell scripts compare the text, for example that of `etcd_server_is_leader`.
Source: prometheus/common expfmt/text_create.go (writeFloat), Go's strconv.FormatFloat with 'g'.
"""

from __future__ import annotations

import math
from decimal import Decimal

from prometheus_client import CollectorRegistry, generate_latest


def render(registry: CollectorRegistry) -> bytes:
    """The registry's samples, which must not have timestamps."""
    lines = generate_latest(registry).decode().split("\n")
    for place, line in enumerate(lines):
        if line and not line.startswith("#"):
            series, _, value = line.rpartition(" ")
            lines[place] = f"{series} {go_number(float(value))}"
    return "\n".join(lines).encode()


def go_number(value: float) -> str:
    """The shortest exact form of a number. From a million on, it has an exponent: `1.5e+06`."""
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "+Inf" if value > 0 else "-Inf"
    if abs(value) < 1e6:
        return repr(value).removesuffix(".0") if value else "0"
    digits, _, exponent = f"{Decimal(repr(value)).normalize():e}".partition("e")
    return f"{digits}e{int(exponent):+03}"
