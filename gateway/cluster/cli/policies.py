"""Implements `gateway cluster explain` and `report`: the replication policies' decisions, and compliance with
the rules.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from gateway.cluster.cli.storage_requests import request_sites
from gateway.cluster.cli.verification import summary, verify
from gateway.cluster.storage.api import verification
from gateway.terminal.text import table


class Verdict(msgspec.Struct):
    """The verdict of one policy."""

    policy: str
    says: str
    figures: dict[str, float] = {}
    rivals: dict[str, float] = {}
    unit: str = ""


class Decision(msgspec.Struct):
    """The combined decision of all policies."""

    goes: bool
    is_due: bool
    verdicts: list[Verdict]


class SiteExplanation(msgspec.Struct):
    """The backlog and the decision for one other site."""

    site: str
    backlog: dict[str, Any]
    decision: Decision


class ValueClass(msgspec.Struct):
    """The class of a key's value, its send mode, and the source of that decision."""

    name: str
    send: str
    by: str


class Explanation(msgspec.Struct):
    """The explanation for a key: its rule and the decision for each site."""

    rule: str
    sites: list[SiteExplanation]
    lead: list[Verdict] = []
    value_class: ValueClass | None = msgspec.field(default=None, name="class")


class RuleReport(msgspec.Struct):
    """One site's key count, size and violations for one rule."""

    match: str
    keys: int
    size: int
    violations: int
    examples: list[dict[str, str]]


class SiteReport(msgspec.Struct):
    """One site's report on all rules."""

    site: str
    revision: int
    rules: list[RuleReport]


class Report(msgspec.Struct):
    """The reports of all sites. `silent` has the error for each site that did not respond."""

    sites: list[SiteReport]
    silent: dict[str, str]


def explain(key: str, state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Yield, for each other site, whether changes to a key are sent now, and why. Raises `GatewayError`."""
    response = request_sites("POST", "/explain", state, key)
    if as_json:
        yield response.decode()
        return
    explanation = msgspec.json.decode(response, type=Explanation)
    yield f"{key}: rule {explanation.rule}"
    if (chosen := explanation.value_class) is not None:
        name = f"class {chosen.name}" if chosen.name else "no class"
        yield f"{name}; send: {chosen.send}, chosen by {chosen.by}"
    yield from ("; ".join(filter(None, [verdict.says, _figures(verdict)])) for verdict in explanation.lead)
    for site in explanation.sites:
        yield ""
        yield f"{site.site}: {_describe_decision(site)}"
        rows = [
            (f"  {verdict.policy}", verdict.says, _figures(verdict)) for verdict in site.decision.verdicts
        ]
        yield from table(rows)


def _describe_decision(site: SiteExplanation) -> str:
    if not site.decision.goes:
        return "these keys are not replicated there"
    waiting = site.backlog["keys"]
    if not waiting:
        return "up to date"
    action = "sending now" if site.decision.is_due else "waiting"
    backlog = f"{waiting} {'key' if waiting == 1 else 'keys'} ({site.backlog['size'] / 1e6:.1f} MB)"
    return f"missing {backlog} for {site.backlog['oldest_s']:.0f} s: {action}"


def _figures(verdict: Verdict) -> str:
    figures = [f"{name.replace('_', ' ')} {value:g}" for name, value in verdict.figures.items()]
    if any(verdict.rivals.values()):
        costs = ", ".join(f"{name} {cost:g}" for name, cost in verdict.rivals.items())
        figures.append(f"in recent days: {costs} {verdict.unit}".rstrip())
    return "; ".join(figures)


def report(state: Path | None, *, as_json: bool) -> tuple[Sequence[str], bool]:
    """Return the report's lines, and whether all sites verifiably comply with the rules.

    Raises `GatewayError`.
    """
    response = request_sites("GET", "/report", state)
    site_reports = msgspec.json.decode(response, type=Report)
    violations = sum(rule.violations for site in site_reports.sites for rule in site.rules)
    compared = verify(verification.VerifyOptions(content=False), state)
    uneven = list(_uneven_counts(site_reports, compared))
    is_different = compared.verdict is verification.Verdict.DIFFERENT or bool(uneven)
    is_proven = not (violations or site_reports.silent or is_different or compared.unverified)
    if as_json:
        fields = {**msgspec.json.decode(response), "comparison": compared}
        return [msgspec.json.encode(fields).decode()], is_proven
    rows = [("RULE", "SITE", "KEYS", "SIZE", "VIOLATIONS")]
    rows += [
        (rule.match, site.site, str(rule.keys), f"{rule.size / 1e6:.1f} MB", str(rule.violations))
        for site in site_reports.sites
        for rule in site.rules
    ]
    lines = list(table(rows))
    for site in site_reports.sites:
        lines += [_violation(site.site, example) for rule in site.rules for example in rule.examples]
    lines += [f"! {site} could not be checked: {reason}" for site, reason in site_reports.silent.items()]
    lines += uneven
    lines += [
        f"! the keys of {site.site} were not compared: {site.reason}"
        for site in compared.unverified
        if site.site not in site_reports.silent
    ]
    agreement = summary(compared, compared="keys and values")
    if compared.verdict is verification.Verdict.SAME:
        lines += [
            agreement,
            "all data is stored according to the rules" if is_proven else f"rule violations: {violations}",
        ]
    else:
        lines += [f"rule violations: {violations}", f"{agreement}: see `gateway cluster verify`"]
    return lines, is_proven


def _uneven_counts(report: Report, compared: verification.Verification) -> Iterator[str]:
    """Yield a line for each rule whose numbers of keys differ at sites that could only count them."""
    counts = {(site.site, rule.match): rule.keys for site in report.sites for rule in site.rules}
    for rule in compared.rules:
        if not rule.may_differ and any(copy.state == "not_verified" for copy in rule.copies):
            sites = [copy.site for copy in rule.copies if (copy.site, rule.match) in counts]
            if len({counts[site, rule.match] for site in sites}) > 1:
                numbers = ", ".join(f"{counts[site, rule.match]} at {site}" for site in sites)
                yield f"! {rule.match}: the sites have different numbers of keys: {numbers}"


def _violation(site: str, example: Mapping[str, str]) -> str:
    return f"! {example['key']} at {site}: found {example['found']}, expected {example['expected']}"
