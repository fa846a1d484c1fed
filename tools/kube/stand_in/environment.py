"""Computes a container's environment variables, and expands `$(NAME)` as a kubelet does. Pure."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.pod import Pod, reference_in

REFERENCE: Final = re.compile(r"\$\$|\$\(([^)]*)\)")
OF_THIS_MACHINE: Final = re.compile(
    r"PATH|TMPDIR|ENV|PS4|SHELLOPTS|BASH\w*|BASH_FUNC_.*|LD_\w+|GCONV_PATH|CLASSPATH"
    r"|PYTHON(PATH|HOME|USERBASE|WARNINGS)|NODE_(PATH|OPTIONS)|(PERL5|RUBY)(LIB|OPT)"
    r"|(JAVA_TOOL|JDK_JAVA|_JAVA)_OPTIONS|GOFLAGS|(?i:(https?|all)_proxy)"
    r"|KUBECONFIG|KUBERNETES_(MASTER|SERVICE_(HOST|PORT))|CONCLAVE_\w+"
)
"""These variables choose the code that runs, or the cluster. A manifest cannot set them."""
BELOW_HOME: Final = ("XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME")
"""Programs prefer these variables to HOME."""
TOOLCHAINS: Final = {
    "PYTHONUSERBASE": ".local",
    "GOPATH": "go",
    "GOCACHE": ".cache/go-build",
    "GOENV": ".config/go/env",
    "CARGO_HOME": ".cargo",
    "RUSTUP_HOME": ".rustup",
}
"""Variables with their default below HOME. A command such as `go run` needs the user's files."""


def variables_of(
    pod: Pod, overrides: Mapping[str, str], defaults: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables that the manifest sets.

    Args:
        overrides: those that the user has set.
        defaults: further ones to which a value may refer.
    """
    found = dict[str, str]()
    for source in pod.container.spec.get("envFrom") or ():
        prefix = source.get("prefix", "")
        found |= {prefix + key: os.fsdecode(value) for key, value in pod.data(source).items()}
    for entry in pod.container.spec.get("env") or ():
        source = entry.get("valueFrom") or {}
        if reference := reference_in(source):
            if (value := pod.data(source).get(reference["key"])) is not None:
                found[entry["name"]] = os.fsdecode(value)
        elif source.keys() & {"fieldRef", "resourceFieldRef"}:
            found[entry["name"]] = pod.downward(source)
        elif not source:
            known = {**defaults, **found, **overrides}
            found[entry["name"]] = expand(entry.get("value", ""), known)
    return {name: it for name, it in found.items() if "\0" not in it and name not in overrides}


def service_variables(services: Iterable[Document]) -> dict[str, str]:
    """Return the variables by which a kubelet announces Services, such as `DB_SERVICE_HOST`."""
    found = {}
    for service in services:
        address, ports = service["spec"].get("clusterIP"), service["spec"].get("ports")
        if address in (None, "", "None") or not ports:
            continue
        prefix = _variable_name(service["metadata"]["name"])
        found[f"{prefix}_SERVICE_HOST"] = address
        found[f"{prefix}_SERVICE_PORT"] = str(ports[0]["port"])
        for port in ports:
            number, protocol = str(port["port"]), port.get("protocol", "TCP")
            url, link = f"{protocol.lower()}://{address}:{number}", f"{prefix}_PORT"
            if "name" in port:
                found[f"{prefix}_SERVICE_PORT_{_variable_name(port['name'])}"] = number
            found.setdefault(link, url)
            found[f"{link}_{number}_{protocol}"] = url
            found[f"{link}_{number}_{protocol}_PROTO"] = protocol.lower()
            found[f"{link}_{number}_{protocol}_PORT"] = number
            found[f"{link}_{number}_{protocol}_ADDR"] = address
    return found


def for_other_home(inherited: Mapping[str, str], real_home: str) -> dict[str, str]:
    """Return the shell's variables for a program whose HOME is not the user's."""
    toolchains = {name: os.path.join(real_home, path) for name, path in TOOLCHAINS.items()}
    return toolchains | {name: it for name, it in inherited.items() if name not in BELOW_HOME}


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Replace each known `$(NAME)` by its value, and `$$` by `$`."""
    return REFERENCE.sub(lambda it: "$" if it[1] is None else variables.get(it[1], it[0]), text)


def _variable_name(name: str) -> str:
    return name.upper().replace("-", "_")
