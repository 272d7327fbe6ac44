"""Asks what the policies between sites decided, and whether data lies as the rules say; words the answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from gateway.cluster.cli.storage_requests import ask
from gateway.cluster.cli.verification import summary, verify
from gateway.cluster.storage.api import verification
from gateway.terminal.text import table


class Verdict(msgspec.Struct):
    """What one policy says."""

    policy: str
    says: str
    figures: dict[str, float] = {}
    rivals: dict[str, float] = {}
    unit: str = ""


class Decision(msgspec.Struct):
    """What all of them say."""

    goes: bool
    is_due: bool
    verdicts: list[Verdict]


class SiteAnswer(msgspec.Struct):
    """For one other site."""

    site: str
    backlog: dict[str, Any]
    decision: Decision


class Explained(msgspec.Struct):
    """For all of them."""

    rule: str
    sites: list[SiteAnswer]
    lead: list[Verdict] = []


class RuleReport(msgspec.Struct):
    """What a site has of one rule."""

    match: str
    keys: int
    size: int
    violations: int
    examples: list[dict[str, str]]


class SiteReport(msgspec.Struct):
    """What a site has."""

    site: str
    revision: int
    rules: list[RuleReport]


class Report(msgspec.Struct):
    """Of all sites."""

    sites: list[SiteReport]
    silent: dict[str, str]


def explain(key: str, state: Path | None, *, as_json: bool) -> Iterator[str]:
    """For each other site what becomes of changes now, and why. Raises `GatewayError`."""
    said = ask("POST", "/explain", state, key)
    if as_json:
        yield said.decode()
        return
    found = msgspec.json.decode(said, type=Explained)
    yield f"{key}: rule {found.rule}"
    yield from ("; ".join(filter(None, [one.says, _figures(one)])) for one in found.lead)
    for one in found.sites:
        yield ""
        yield f"{one.site}: {_becomes(one)}"
        rows = [(f"  {verdict.policy}", verdict.says, _figures(verdict)) for verdict in one.decision.verdicts]
        yield from table(rows)


def _becomes(one: SiteAnswer) -> str:
    if not one.decision.goes:
        return "these keys do not go there"
    waiting = one.backlog["keys"]
    if not waiting:
        return "has all of them"
    said = "they go now" if one.decision.is_due else "they wait"
    lacking = f"{waiting} {'key' if waiting == 1 else 'keys'} ({one.backlog['size'] / 1e6:.1f} MB)"
    return f"lacks {lacking}, for {one.backlog['oldest_s']:.0f} s: {said}"


def _figures(verdict: Verdict) -> str:
    figures = [f"{name.replace('_', ' ')} {value:g}" for name, value in verdict.figures.items()]
    if any(verdict.rivals.values()):
        costs = ", ".join(f"{name} {cost:g}" for name, cost in verdict.rivals.items())
        figures.append(f"in the last days: {costs} {verdict.unit}".rstrip())
    return "; ".join(figures)


def report(state: Path | None, *, as_json: bool) -> tuple[Sequence[str], bool]:
    """A line for each rule and site; whether all is as the rules say. Raises `GatewayError`."""
    said = ask("GET", "/report", state)
    found = msgspec.json.decode(said, type=Report)
    wrong = sum(rule.violations for site in found.sites for rule in site.rules)
    compared = verify(verification.VerifyOptions(content=False), state)
    uneven = list(_uneven_counts(found, compared))
    is_different = compared.verdict is verification.Verdict.DIFFERENT or bool(uneven)
    has_failed = any(not site.is_outdated for site in compared.unverified)
    is_proven = not (wrong or found.silent or is_different or has_failed)
    if as_json:
        fields = {**msgspec.json.decode(said), "comparison": compared}
        return [msgspec.json.encode(fields).decode()], is_proven
    rows = [("RULE", "SITE", "KEYS", "SIZE", "AGAINST THE RULE")]
    rows += [
        (rule.match, site.site, str(rule.keys), f"{rule.size / 1e6:.1f} MB", str(rule.violations))
        for site in found.sites
        for rule in site.rules
    ]
    lines = list(table(rows))
    for site in found.sites:
        lines += [_violation(site.site, one) for rule in site.rules for one in rule.examples]
    lines += [f"! {site}, where nothing is proven: {why}" for site, why in found.silent.items()]
    lines += uneven
    lines += [
        f"! the keys of {site.site} are not compared: {site.reason}"
        for site in compared.unverified
        if site.site not in found.silent
    ]
    agreement = summary(compared, compared="keys and values")
    if compared.verdict is verification.Verdict.SAME:
        lines += [agreement, "all data lies as the rules say" if is_proven else f"{wrong} against the rules"]
    else:
        lines += [f"{wrong} against the rules", f"{agreement}: see `gateway cluster verify`"]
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


def _violation(site: str, one: Mapping[str, str]) -> str:
    return f"! {one['key']} at {site}: found {one['found']}, expected {one['expected']}"
