"""Measures how many of an operator's 400 fields a search tries in five minutes.

    python -m tests.bench.explore.fields [--baseline PATH]

The operator has a StatefulSet of three pods, and ignores a change of one late field. The search
must try all fields and find that bug. The correct twin must pass.
"""

from __future__ import annotations

import argparse
import json
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import yaml

from tests.bench.explore.searches import EXPLORED, ROOT, measure

FIELDS: Final = 400
IGNORED: Final = "writer.limits.mode"
OPERATOR: Final = (ROOT / ".cache/kopf-1.42.2/bin/python", EXPLORED / "kube/warehouses.py")
OPTIONS: Final = ("--faults", "none", "--for", "5m", "--jobs", "auto")

TEXT: Final = {"type": "string"}
NUMBER: Final = {"type": "integer", "minimum": 1}
SWITCH: Final = {"type": "boolean"}
MAP: Final = {"type": "object", "additionalProperties": TEXT}
LIST: Final = {"type": "array", "items": TEXT}
COMPONENTS: Final = (
    *("audit", "backup", "cache", "compactor", "gateway", "indexer", "journal", "metrics"),
    *("planner", "reader", "replicator", "scheduler", "writer"),
)


def one_of(*values: str) -> dict[str, Any]:
    return TEXT | {"enum": list(values)}


def section(**fields: Mapping[str, Any]) -> dict[str, Any]:
    return {"type": "object", "properties": fields}


COMPONENT: Final = section(
    # The pod template gets these three sections as arguments, variables and annotations.
    flags=section(
        features=LIST,
        logLevel=one_of("debug", "info", "error"),
        profiling=SWITCH,
        region=TEXT,
        timeout=TEXT,
        workers=NUMBER,
    ),
    runtime=section(
        dataDir=TEXT, heapMemory=TEXT, locale=TEXT, tags=MAP, threads=NUMBER, tracing=SWITCH
    ),
    limits=section(
        burst=NUMBER,
        connections=NUMBER,
        enforced=SWITCH,
        mode=one_of("drop", "wait"),
        rate=NUMBER,
        tenant=TEXT,
    ),
    # The configuration file. A change does not restart the pods.
    tuning=section(
        batchSize=NUMBER,
        checksums=SWITCH,
        compression=one_of("gzip", "lz4", "zstd"),
        excludes=LIST,
        flushInterval=TEXT,
        prefetch=SWITCH,
        prefix=TEXT,
        retries=NUMBER,
        shards=NUMBER,
    ),
    # The Service's annotations.
    routing=section(host=TEXT, sticky=SWITCH, weight=NUMBER),
)
SPEC: Final = section(
    image=TEXT,
    imagePullPolicy=one_of("Always", "IfNotPresent", "Never"),
    nodeSelector=MAP,
    podAnnotations=MAP,
    podLabels=MAP,
    replicas=NUMBER,
    service=section(annotations=MAP, port=NUMBER),
    **dict.fromkeys(COMPONENTS, COMPONENT),
) | {"required": ["image", "replicas"]}
CONDITION: Final = section(type=TEXT, status=TEXT, reason=TEXT, lastTransitionTime=TEXT)
STATUS: Final = section(
    observedGeneration=NUMBER,
    readyReplicas={"type": "integer"},
    conditions={"type": "array", "items": CONDITION},
)
CRD: Final = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "warehouses.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Warehouse", "plural": "warehouses"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": section(spec=SPEC, status=STATUS)},
            }
        ],
    },
}
SAMPLE: Final = {
    "apiVersion": "example.com/v1",
    "kind": "Warehouse",
    "metadata": {"name": "mine"},
    "spec": {"image": "example.com/warehouse:1", "replicas": 3},
}


def write_scenario(directory: Path, *, has_bug: bool) -> Path:
    """Write a scenario with its manifests, and return its path."""
    command = shlex.join([*map(str, OPERATOR), *[IGNORED] * has_bug])
    scenario = {
        "kubernetes": {"install": ["crd.json"]},
        "properties": "standard",
        "services": {"operator": {"run": command}},
        "steps": [{"exec": "kubectl apply -f sample.json"}],
    }
    (directory / "crd.json").write_text(json.dumps(CRD))
    (directory / "sample.json").write_text(json.dumps(SAMPLE))
    (directory / "scenario.yaml").write_text(yaml.safe_dump(scenario))
    return directory / "scenario.yaml"


def search(name: str, program: Path, *, has_bug: bool) -> bool:
    """Print the result of a search. Return whether it meets the target."""
    with TemporaryDirectory(prefix="bench-fields-") as directory:
        scenario = write_scenario(Path(directory), has_bug=has_bug)
        path = scenario.with_name("report.json")
        result = measure(program, scenario, (*OPTIONS, "--report", str(path)))
        if not path.exists():
            print(f"{name}: no report", *result.lines, sep="\n  ")
            return False
        report = json.loads(path.read_text())
    outcomes = [row["outcome"] for row in report["runs"] if row["fault"] == "updates"]
    tried, checked = len(outcomes) - outcomes.count("left"), outcomes.count("passed")
    print(
        f"{name}: {tried} of {len(outcomes)} fields tried ({checked} passed)"
        f" in {result.seconds:.0f} s, exit code {result.code}",
        *(f"FOUND {each['title']}" for each in report["findings"]),
        *filter(None, [report["reason"]]),
        sep="\n  ",
        flush=True,
    )
    found = [each["run"].split()[-1] for each in report["findings"]]
    expected = (11, [f"spec.{IGNORED}"]) if has_bug else (0, [])
    return (result.code, found) == expected and checked + len(found) == len(outcomes) == FIELDS


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure the fields that five minutes cover.")
    parser.add_argument("--baseline", type=Path, metavar="PATH", help="an older conclave program")
    baseline, current = parser.parse_args().baseline, Path(sys.executable).with_name("conclave")
    is_met = True
    for name, has_bug in (("ignored field", True), ("correct twin", False)):
        is_met &= search(f"{name}, current", current, has_bug=has_bug)
        if baseline:
            search(f"{name}, baseline", baseline.absolute(), has_bug=has_bug)
    if not is_met:
        print(f"FAILED: each search must check {FIELDS} fields, and find only the planted bug")
    return int(not is_met)


if __name__ == "__main__":
    sys.exit(main())
