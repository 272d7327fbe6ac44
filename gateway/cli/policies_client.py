"""Asks what the policies between sites decided, and whether data lies as the rules say; words the answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from gateway.cli.sites_client import ask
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
    return f"lacks {waiting} {'key' if waiting == 1 else 'keys'}, for {one.backlog['oldest_s']:.0f} s: {said}"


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
    is_proven = not wrong and not found.silent
    if as_json:
        return [said.decode()], is_proven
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
    lines.append("all data lies as the rules say" if is_proven else f"{wrong} against the rules")
    return lines, is_proven


def _violation(site: str, one: Mapping[str, str]) -> str:
    return f"! {one['key']} at {site}: found {one['found']}, expected {one['expected']}"
