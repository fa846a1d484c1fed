"""Computes a container's environment variables, and expands `$(NAME)` as a kubelet does. Pure."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final

from conclave.tools.kube.stand_in.pod import Pod, reference_in

REFERENCE: Final = re.compile(r"\$\$|\$\(([^)]*)\)")
OF_THIS_MACHINE: Final = re.compile(
    r"PATH|HOME|TMPDIR|ENV|PS4|SHELLOPTS|BASH\w*|BASH_FUNC_.*|LD_\w+|GCONV_PATH|CLASSPATH"
    r"|PYTHON(PATH|HOME|USERBASE|WARNINGS)|NODE_(PATH|OPTIONS)|(PERL5|RUBY)(LIB|OPT)"
    r"|(JAVA_TOOL|JDK_JAVA|_JAVA)_OPTIONS|GOFLAGS|(?i:(https?|all)_proxy)"
    r"|KUBECONFIG|KUBERNETES_(MASTER|SERVICE_(HOST|PORT))|CONCLAVE_\w+"
)
"""These variables choose the code that runs, or the cluster. A manifest cannot set them."""


def variables_of(pod: Pod, overrides: Mapping[str, str]) -> dict[str, str]:
    """Return the container's variables. `overrides` are those that the user has set."""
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
        else:
            found[entry["name"]] = expand(entry.get("value", ""), {**found, **overrides})
    return {name: it for name, it in found.items() if "\0" not in it and name not in overrides}


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Replace each known `$(NAME)` by its value, and `$$` by `$`."""
    return REFERENCE.sub(lambda it: "$" if it[1] is None else variables.get(it[1], it[0]), text)
