"""Runs a verification of the sites through the local gateway, and formats its result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.cli.storage_requests import request_storage
from gateway.cluster.storage.api.verification import (
    Cause,
    RuleResult,
    SiteCopy,
    Verdict,
    Verification,
    VerifyOptions,
)
from gateway.core.formatting import format_count
from gateway.terminal.access_audit import audited
from gateway.terminal.http_client import default_state_dir
from gateway.terminal.text import table

PATH: Final = "/sites/verify"
_NO_PLATFORM: Final = "this gateway has no `storage` section: run the command on a member that has one"
_STATES: Final = {"given_up": "copy evicted", "no_rule": "has no such rule", "not_verified": "not verified"}


def verify(options: VerifyOptions, state: Path | None) -> Verification:
    """Start a verification, and wait for its result. Raises `GatewayError`."""
    request = partial(request_storage, missing=_NO_PLATFORM)
    if options.repair:
        with audited(state or default_state_dir(), "repair-sites", options.keys):
            response = request("POST", PATH, state, options)
    else:
        response = request("POST", PATH, state, options)
    result = msgspec.json.decode(response, type=Verification)
    while result.verdict is Verdict.RUNNING:  # each request blocks for a few seconds
        result = msgspec.json.decode(request("GET", PATH, state, result.id), type=Verification)
    return result


def format_verification(result: Verification) -> Iterator[str]:
    """Yield a table of the copies, the differences by class, and the verdict."""
    if result.is_local:
        yield from _format_local(result)
        return
    rows = [_row(rule, copy) for rule in result.rules for copy in rule.copies]
    if rows:
        yield from table([("RULE", "SITE", "KEYS", "SIZE", "NOTE"), *rows])
    for title, is_repaired, is_expected in (
        ("Repaired", True, False),
        ("Expected differences", False, True),
        ("Differences", False, False),
    ):
        listed = [
            (f"  {difference.key}", difference.cause.value, difference.detail)
            for difference in result.differences
            if (difference.is_repaired, difference.is_expected) == (is_repaired, is_expected)
        ]
        total = _repaired_count(result) if is_repaired else _count(result, is_expected=is_expected).total()
        if listed:
            yield from ("", f"{title}:", *table(listed))
        if total > len(listed):
            yield f"  and {total - len(listed)} more"
    yield ""
    for match in result.elsewhere:
        yield f"{match} is not shared with this site: verify it at one of its sites"
    for site in result.unverified:
        yield f"! {site.site} cannot be verified: {site.reason}"
    yield summary(result)


def _format_local(result: Verification) -> Iterator[str]:
    """Yield the result for a site without other sites."""
    total = sum(copy.keys for rule in result.rules for copy in rule.copies)
    unreadable = _count(result, is_expected=False).total()
    if unreadable:
        yield "Unreadable:"
        yield from table([(f"  {difference.key}", difference.detail) for difference in result.differences])
        if unreadable > len(result.differences):
            yield f"  and {unreadable - len(result.differences)} more: verify a narrower prefix to list them"
    for member in result.unverified:
        yield f"! {member.site} cannot be verified: {member.reason}"
    if result.missing_copies:
        yield f"! missing copies of object chunks: {result.missing_copies}"
    yield f"{total - unreadable} of {total} objects and files can be read"


def summary(result: Verification, *, compared: str = "keys and content") -> str:
    """Return the verdict in one line. `compared` names what was compared."""
    expected, unexpected = _count(result, is_expected=True), _count(result, is_expected=False)
    if result.verdict is Verdict.DIFFERENT:
        lacking = [
            rule.match for rule in result.rules if any(copy.state == "no_rule" for copy in rule.copies)
        ]
        problems = [f"in {_keys(unexpected)}"] if unexpected else []
        problems += [f"in the rule {match}" for match in dict.fromkeys(lacking)]
        return f"the sites differ {' and '.join(problems)}"
    if result.verdict is Verdict.INCOMPLETE:
        return f"not verified: {' and '.join(site.site for site in result.unverified)} could not be compared"
    if result.verdict is Verdict.PENDING:
        return f"the sites do not agree yet in {_keys(expected)}"
    if not result.rules:
        return "this site shares no keys"
    exceptions = [_keys(expected)] if expected else []
    if any(copy.state == "given_up" for rule in result.rules for copy in rule.copies):
        exceptions.append("evicted copies")
    if any(copy.private for rule in result.rules for copy in rule.copies) and Cause.NEVER not in expected:
        exceptions.append("keys with a `never` label or class")
    exceptions_text = f", apart from {' and '.join(exceptions)}" if exceptions else ""
    repaired = (
        f" ({format_count(_repaired_count(result), 'key')} repaired)" if _repaired_count(result) else ""
    )
    return f"all sites hold the same {compared}{exceptions_text}{repaired}"


def _row(rule: RuleResult, copy: SiteCopy) -> tuple[str, ...]:
    if copy.state in _STATES:
        return rule.match, copy.site, "", "", copy.reason or _STATES[copy.state]
    note = f"{format_count(copy.private, 'more key')} with a `never` label or class" if copy.private else ""
    return rule.match, copy.site, str(copy.keys), f"{copy.size / 1e6:.1f} MB", note


def _count(result: Verification, *, is_expected: bool) -> Counter[Cause]:
    counts = Counter[Cause]()
    for rule in result.rules:
        counts.update({cause: n for cause, n in rule.differences.items() if cause.is_expected is is_expected})
    return counts


def _repaired_count(result: Verification) -> int:
    return sum(rule.repaired for rule in result.rules)


def _keys(counts: Counter[Cause]) -> str:
    causes = ", ".join(f"{count} {cause.value}" for cause, count in counts.most_common())
    return f"{format_count(counts.total(), 'key')} ({causes})"
