"""Writes suites of test cases in JUnit's XML format, which every CI server reads. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple
from xml.etree import ElementTree

from conclave.tools.report.word import fit

Result = Literal["failure", "error", "skipped"]


class Case(NamedTuple):
    """A test case. It passed if it has no result."""

    name: str
    result: Result | None = None
    message: str = ""
    text: str = ""
    duration_ms: float = 0.0
    output: str = ""


class Suite(NamedTuple):
    """A drill or a search. Its texts may contain any character."""

    name: str
    began: str
    """RFC 3339, in UTC."""
    duration_ms: float
    properties: Mapping[str, object]
    cases: Sequence[Case]
    output: Sequence[str]


def suites_xml(name: str, suites: Sequence[Suite]) -> str:
    """Return a document with these suites."""
    root = ElementTree.Element("testsuites", name=name)
    root.extend([suite_element(suite) for suite in suites])
    for count in ("tests", "failures", "errors", "skipped"):
        root.set(count, str(sum(int(one.get(count, "0")) for one in root)))
    root.set("time", seconds(sum(suite.duration_ms for suite in suites)))
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=False) + "\n"


def suite_element(suite: Suite) -> ElementTree.Element:
    """Return the XML element of a suite."""
    results = [case.result for case in suite.cases]
    element = ElementTree.Element(
        "testsuite",
        name=fit(suite.name),
        tests=str(len(results)),
        failures=str(results.count("failure")),
        errors=str(results.count("error")),
        skipped=str(results.count("skipped")),
        time=seconds(suite.duration_ms),
        timestamp=suite.began.partition(".")[0].removesuffix("Z"),
        hostname="localhost",
    )
    properties = ElementTree.SubElement(element, "properties")
    for name, value in suite.properties.items():
        ElementTree.SubElement(properties, "property", name=name, value=str(value))
    element.extend([case_element(suite.name, case) for case in suite.cases])
    ElementTree.SubElement(element, "system-out").text = fit("\n".join(suite.output))
    return element


def case_element(suite: str, case: Case) -> ElementTree.Element:
    """Return the XML element of a case."""
    element = ElementTree.Element(
        "testcase", classname=fit(suite), name=fit(case.name), time=seconds(case.duration_ms)
    )
    if case.result:
        child = ElementTree.SubElement(element, case.result, message=fit(case.message))
        child.text = fit(case.text) or None
    if case.output:
        ElementTree.SubElement(element, "system-out").text = fit(case.output)
    return element


def seconds(milliseconds: float) -> str:
    """Return seconds with three decimals."""
    return f"{milliseconds / 1e3:.3f}"
