"""Reading the OperationOutcomes of servers, and building the gateway's own."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from drivers.fhir.definitions.resource import UnreadableResourceError, read_json
from drivers.fhir.validation.rules import issue_type
from gateway.core.validation import Finding

ISSUES_SHOWN: Final = 3
ISSUES_MAX: Final = 100
_CODE: Final = re.compile(r"[a-z][a-z-]{2,30}")  # a code from the issue-type value set
_ELEMENT_PATH: Final = re.compile(r"[A-Za-z]\w{0,63}(?:\[\d{1,5}\]|\.[A-Za-z]\w{0,63}){0,20}", re.ASCII)
_MESSAGE_CODE: Final = re.compile(r"[A-Z][A-Za-z]{2,}(?:[_-][A-Za-z]+){0,10}")  # such as MSG_LOCAL_FAIL


def read_outcome(body: bytes) -> Mapping[str, Any] | None:
    """Parse an OperationOutcome. Return None if the body is anything else."""
    try:
        resource = read_json(body)
    except UnreadableResourceError:
        return None
    return resource if resource.get("resourceType") == "OperationOutcome" else None


def errors_of(outcome: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the issues that say that the request has failed."""
    issues = outcome.get("issue")
    return [
        issue
        for issue in (issues if isinstance(issues, list) else ())
        if isinstance(issue, dict) and issue.get("severity") in {"fatal", "error"}
    ]


def summary(outcome: Mapping[str, Any]) -> str:
    """Summarise the errors as codes and paths, such as `invariant at Patient.name[0]`.

    Texts may be patient data and are omitted.
    """
    texts = list(dict.fromkeys(filter(None, map(_issue_text, errors_of(outcome)))))
    more = f" and {len(texts) - ISSUES_SHOWN} more" if len(texts) > ISSUES_SHOWN else ""
    return "; ".join(texts[:ISSUES_SHOWN]) + more


def _issue_text(issue: Mapping[str, Any]) -> str:
    code = issue.get("code")
    parts = [code] if isinstance(code, str) and _CODE.fullmatch(code) else []
    details = issue.get("details")
    codings = details.get("coding") if isinstance(details, dict) else None
    for coding in codings if isinstance(codings, list) else ():
        detail_code = coding.get("code") if isinstance(coding, dict) else None
        if isinstance(detail_code, str) and _MESSAGE_CODE.fullmatch(detail_code):
            parts.append(detail_code)
    paths = issue.get("expression") or issue.get("location")
    if isinstance(paths, list) and paths and isinstance(paths[0], str) and _ELEMENT_PATH.fullmatch(paths[0]):
        parts.append(f"at {paths[0]}")
    return " ".join(parts)


def outcome(code: str, text: str, *, field_path: str = "", severity: str = "error") -> dict[str, Any]:
    """Return an OperationOutcome with one issue. `code` is from the issue-type value set."""
    issue: dict[str, Any] = {"severity": severity, "code": code, "diagnostics": text}
    if field_path:
        issue["expression"] = [field_path]
    return {"resourceType": "OperationOutcome", "issue": [issue]}


def build_outcome(findings: Iterable[Finding]) -> dict[str, Any]:
    """Return an OperationOutcome for validator findings.

    Errors come first so that warnings cannot displace them.
    """
    issues: list[dict[str, Any]] = []
    for finding in sorted(findings, key=lambda finding: finding.is_warning):
        if len(issues) == ISSUES_MAX:
            diagnostics = f"too many issues: only the first {ISSUES_MAX} are shown"
            issues.append({"severity": "information", "code": "too-long", "diagnostics": diagnostics})
            break
        issues.append(_finding_to_issue(finding))
    return {"resourceType": "OperationOutcome", "issue": issues}


def _finding_to_issue(finding: Finding) -> dict[str, Any]:
    """Convert a finding to an issue with its rule, its location as FHIRPath, and its line number."""
    found, expected = finding.found, finding.expected
    severity = "warning" if finding.is_warning else "error"
    issue: dict[str, Any] = {"severity": severity, "code": issue_type(finding.rule)}
    if finding.not_checked:
        issue = {"severity": "information", "code": "not-supported"}
    elif finding.rule:
        issue["details"] = {"coding": [{"code": finding.rule}]}
    diagnostics = (
        f"not checked: {found}, because {expected}"
        if finding.not_checked
        else f"found {found}, expected {expected}"
    )
    issue["diagnostics"] = diagnostics
    if finding.place:
        issue["expression"] = [finding.node or finding.place]
    if finding.line:
        issue["location"] = [f"line {finding.line}"]
    return issue
