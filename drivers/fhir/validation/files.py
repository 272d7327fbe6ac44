"""Validates files that contain one JSON or XML resource, or one JSON resource per line."""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Final, TypeAlias

from msgspec.structs import replace

from drivers.fhir.definitions.resource import Resource, UnreadableResourceError, read_json
from drivers.fhir.fhirpath.model import get_type_registry
from drivers.fhir.validation.element_paths import node_path
from drivers.fhir.validation.examination import (
    FAULTS_MAX,
    REPEATED_MAX,
    WARNINGS_MAX,
    Examination,
    listed_reason,
)
from drivers.fhir.validation.locations import Steps, find_line_numbers, format_path
from drivers.fhir.validation.rules import JSON_FORM
from drivers.fhir.validation.validator import Validator
from gateway.core.validation import Finding, Verdict

NO_RESOURCE: Final = "no resource"
_XML_START: Final = re.compile(rb"(?:\xef\xbb\xbf)?\s*<|\xff\xfe<\x00|\xfe\xff\x00<")
FindLines: TypeAlias = Callable[[Collection[Steps]], Mapping[Steps, int]]


def validate(data: bytes) -> Verdict:
    """Validate a file against the standard definitions. See `gateway.core.validation.Validate`."""
    return validate_file(data, standard_validator())


@functools.cache
def standard_validator() -> Validator:
    """Return the shared validator for the standard definitions."""
    return Validator()


def validate_file(data: bytes, validator: Validator) -> Verdict:
    """Validate a file with one resource, or with one per line. Stop after `FAULTS_MAX` errors."""
    findings = Findings()
    if is_xml(data):
        return findings.verdict(_validate_xml(data, validator, findings))
    if not _is_ndjson(data):
        return findings.verdict(_validate_json(data, 0, validator, findings))
    count = 0
    for number, line in _lines(data):
        _validate_json(line, number, validator, findings)
        count += 1
        if not findings.is_complete:
            break
    return findings.verdict(f"{count} resources")


def collect_findings(resource: Resource, data: bytes, validator: Validator) -> tuple[Finding, ...]:
    """Return the findings for a resource parsed from `data`, which is rescanned only for line numbers."""
    findings = Findings()
    find_lines = (
        partial(_xml_lines, data) if is_xml(data) else partial(find_line_numbers, data.decode("utf-8-sig"))
    )
    findings.add_all(validator.examine(resource), find_lines)
    return findings.sorted()


class Findings:
    """The findings of one file. Unchecked items are reported once per reason."""

    def __init__(self) -> None:
        self._findings: Final[list[Finding]] = []
        self._unchecked: Final[dict[tuple[str, str], Finding]] = {}  # the first finding for each reason
        self._unchecked_profiles: Final[set[str]] = set()
        self._times: Final[Counter[tuple[str, str]]] = Counter()
        # counts of the warnings that are in `_findings`
        self._repeated: Final[Counter[tuple[str, str, str]]] = Counter()
        self._warnings: Final[Counter[tuple[str, str, str]]] = Counter()  # counts of all warnings
        self._listed_warnings = 0
        self._omitted_warnings = 0  # those that `_warnings` does not count
        self.is_complete = True  # False if there were too many errors and the rest was not checked

    def add(self, finding: Finding) -> None:
        """Add a finding, unless it exceeds the limit for errors or that for warnings."""
        if finding.is_warning:
            warning = (finding.found, finding.expected, finding.rule)
            if self._listed_warnings < WARNINGS_MAX and self._repeated[warning] < REPEATED_MAX:
                self._listed_warnings += 1
                self._repeated[warning] += 1
                self._findings.append(finding)
        elif len(self._findings) - self._listed_warnings < FAULTS_MAX:
            self._findings.append(finding)
        else:
            self.is_complete = False

    def add_all(self, examination: Examination, find_lines: FindLines) -> None:
        """Add all findings from the examination of one resource."""
        unchecked = examination.unchecked
        self._unchecked_profiles.update(examination.unchecked_profiles)
        if not examination.faults and not unchecked:
            return
        paths = {item.steps for item in examination.faults} | {item.steps for item in unchecked.values()}
        lines = find_lines(paths)
        types = get_type_registry(examination.validator.definitions)
        for item in examination.faults:
            if item.is_warning and self._repeated[item[1:4]] >= REPEATED_MAX:
                continue
            self.add(
                Finding(
                    line=lines[item.steps],
                    place=format_path(item.steps),
                    node=node_path(examination.root, item.steps, types),
                    found=item.found,
                    expected=item.expected,
                    rule=item.rule,
                    is_warning=item.is_warning,
                )
            )
        for warning, count in examination.repeated.items():
            if warning in self._repeated:
                self._warnings[warning] += count
            else:
                self._omitted_warnings += count
        self._omitted_warnings += examination.omitted_warnings
        for raw_reason, occurrence in unchecked.items():
            reason = listed_reason(raw_reason, self._unchecked)
            self._times[reason] += occurrence.count
            if reason not in self._unchecked:
                self._unchecked[reason] = Finding(
                    line=lines[occurrence.steps],
                    place=format_path(occurrence.steps),
                    node=node_path(examination.root, occurrence.steps, types),
                    found=reason[0],
                    expected=reason[1],
                    is_warning=True,
                    not_checked=True,
                )
        self.is_complete = self.is_complete and examination.is_complete

    def verdict(self, summary: str) -> Verdict:
        """Return the result for the file that `summary` describes."""
        profiles = tuple(sorted(self._unchecked_profiles))
        return Verdict(findings=self.sorted(), summary=summary, unchecked_profiles=profiles)

    def sorted(self) -> tuple[Finding, ...]:
        """Return all findings, sorted by line."""
        return tuple(sorted(self._all(), key=lambda finding: finding.line))

    def _all(self) -> Iterator[Finding]:
        yield from self._findings
        for reason, finding in self._unchecked.items():
            count = self._times[reason]
            yield replace(finding, found=f"{finding.found} ({count} times)") if count > 1 else finding
        for (actual, expected, rule), count in self._warnings.items():
            shown = self._repeated[actual, expected, rule]
            if count > shown:
                times = f"{actual} ({count} times, {shown} of them shown)"
                yield Finding(line=0, found=times, expected=expected, rule=rule, is_warning=True)
        if self._omitted_warnings:
            found, expected = f"{self._omitted_warnings} more warnings", f"at most {WARNINGS_MAX} to list"
            yield Finding(line=0, found=found, expected=expected, is_warning=True)
        if not self.is_complete:
            last = max(finding.line for finding in self._findings)
            expected = f"at most {FAULTS_MAX}: the rest was not checked"
            yield Finding(line=last, found=f"more than {FAULTS_MAX} errors", expected=expected)


def _is_ndjson(data: bytes) -> bool:
    """Return whether data is NDJSON: its first line ends an object, and the second starts a new value."""
    lines = _lines(data)
    first, second = (next(lines, (0, b""))[1].strip() for _ in range(2))
    # within one JSON value, only a comma or a closing bracket can follow an object
    return first.endswith(b"}") and second[:1] not in {b"", b",", b"]", b"}"}


def _lines(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Lazily yield the non-empty lines with their line numbers."""
    start, number = 0, 0
    while start < len(data):
        end = data.find(b"\n", start)
        end = len(data) if end < 0 else end
        number += 1
        line = data[start:end]
        if line.strip():
            yield number, line
        start = end + 1


def _validate_json(data: bytes, line: int, validator: Validator, findings: Findings) -> str:
    """Validate one JSON resource and return its type. `line` is its line in an NDJSON file, or 0."""
    try:
        resource = read_json(data)
    except UnreadableResourceError as error:
        at = line or error.line
        rule = "" if error.resource is None else JSON_FORM
        findings.add(
            Finding(line=at, place=error.field_path, found=error.found, expected=error.expected, rule=rule)
        )
        if error.resource is None:
            return NO_RESOURCE
        resource = error.resource
    examination = validator.examine(resource)
    if line:
        findings.add_all(examination, lambda places: dict.fromkeys(places, line))
    else:
        findings.add_all(examination, partial(find_line_numbers, data.decode("utf-8-sig")))
    return _resource_type(resource)


def _resource_type(resource: Resource) -> str:
    name = resource.get("resourceType")
    return name if isinstance(name, str) else NO_RESOURCE


def is_xml(data: bytes) -> bool:
    """Return whether data starts like an XML document."""
    return _XML_START.match(data) is not None


def _validate_xml(data: bytes, validator: Validator, findings: Findings) -> str:
    """Validate one XML resource and return its type."""
    from drivers.fhir.xml.reading import read_xml

    try:
        resource, xml_findings = read_xml(data, validator.definitions)
    except UnreadableResourceError as error:
        findings.add(
            Finding(line=error.line, place=error.field_path, found=error.found, expected=error.expected)
        )
        return NO_RESOURCE
    for finding in xml_findings:
        findings.add(finding)
    findings.add_all(validator.examine(resource), partial(_xml_lines, data))
    return _resource_type(resource)


def _xml_lines(data: bytes, paths: Collection[Steps]) -> Mapping[Steps, int]:
    from drivers.fhir.xml.lines import find_lines

    return find_lines(data, paths)
