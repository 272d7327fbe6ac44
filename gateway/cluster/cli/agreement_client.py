"""Asks the member that speaks for this site about writes that wait for another one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.cluster.cli.sites_client import ask
from gateway.cluster.storage.api.agreement import (
    LeadChange,
    LeadsView,
    LeadView,
    PromisesView,
    SetAsideChange,
    SetAsideOutcome,
    SetAsideView,
    Settlement,
)
from gateway.core.errors import GatewayError
from gateway.pipeline.views.source import rfc3339
from gateway.terminal.access_audit import written_down
from gateway.terminal.control_client import Refused
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import table

SILENT_S: Final = 20.0
_CONFIRM: Final = 428


def promises(state: Path | None) -> Iterator[str]:
    """A line for each, and for what people decided otherwise than the other site."""
    found = msgspec.json.decode(ask("GET", "/promises", state), type=PromisesView)
    if not found.promises and not found.conflicts:
        yield "no write waits for another site"
    if found.promises:
        rows = [
            (one.name, one.coordinator, rfc3339(one.since_ms * 1_000_000) or "", ", ".join(one.keys))
            for one in found.promises
        ]
        yield from table([("NAME", "DECIDES", "SINCE", "KEYS"), *rows])
    for one in found.conflicts:
        did = "written" if one.was_written else "dropped"
        yield f"! {', '.join(one.keys)}: {did} here by {one.by}, and not at {one.coordinator}: write it again"


def settle(name: str, decision: Literal["write", "drop"], state: Path | None) -> str:
    """Raises `GatewayError`."""
    with written_down(state or usual_state(), "settle-write", f"{name}: {decision}"):
        ask("POST", "/promises", state, Settlement(name=name, do=decision))
    return f"{name} is {'written' if decision == 'write' else 'dropped'} at this site"


def leads(state: Path | None) -> Iterator[str]:
    """A line for each rule with a site that leads."""
    found = msgspec.json.decode(ask("GET", "/leads", state), type=LeadsView)
    if not found.leads:
        yield "no rule names a site that leads"
    else:
        rows = [(lead.match, lead.site, _state(lead)) for lead in found.leads]
        yield from table([("KEYS", "LEADS", "STATE"), *rows])
    yield from map(_set_aside_line, found.set_aside)
    for key, value in (
        () if found.set_aside else found.beside.items()
    ):  # from a gateway of the previous release
        yield f"! {key}: this site had {value!r} when it led last, which the next one never got"
    if unlisted := found.set_aside_count - len(found.set_aside):
        yield f"! and {unlisted} more"
    if found.set_aside:
        yield "`gateway cluster recover KEY` writes one again, `gateway cluster dismiss KEY` discards it"


def _set_aside_line(write: SetAsideView) -> str:
    what = f"{write.value!r}{'…' if write.size > len(write.value.encode()) else ''}"
    if write.kind != "value":
        what = "a deletion" if write.kind == "deletion" else f"an object of {write.size} bytes"
    labels = ", ".join(f"{name}={value}" for name, value in write.labels.items())
    what += f" ({labels})" if labels else ""
    if not write.site:
        return f"! {write.key} is set aside: {what} was copied here, and the leading site no longer has it"
    return f"! {write.key} is set aside: {write.site} wrote {what}, which the leading site never received"


def settle_set_aside(do: Literal["recover", "dismiss"], key: str, state: Path | None) -> str:
    """Recover or dismiss a key, or all keys if `key` is empty. Raises `GatewayError` if some are left."""
    request, done = SetAsideChange(do=do, key=key, is_all=not key), 0
    with written_down(state or usual_state(), f"{do}-write", key or "all keys"):
        while True:
            outcome = msgspec.json.decode(ask("POST", "/set-aside", state, request), type=SetAsideOutcome)
            done += outcome.done
            if not outcome.left or not outcome.done:
                break
        text = f"{do}ed {done} {'key' if done == 1 else 'keys'}"
        if outcome.left:
            reasons = "; ".join(f"{name}: {why}" for name, why in [*outcome.failed.items()][:3])
            raise GatewayError(f"{text}, {outcome.left} still set aside: {reasons or 'timed out, try again'}")
    return text


def _state(lead: LeadView) -> str:
    if lead.awaited:
        return f"writes wait until this site is compared with {' and '.join(lead.awaited)}"
    if lead.is_own:
        return "this site writes them"
    if lead.is_paused:
        return f"paused: {lead.site} runs an older release, or has another rule"
    if lead.silent_s > SILENT_S:
        return f"no word of {lead.site} for {lead.silent_s:.0f} s"
    if lead.missing:
        return f"not all copied yet: {lead.missing} keys are up to {lead.age_s:.0f} s behind"
    return "copied here" if lead.is_whole and lead.missing is not None else "not all copied yet"


def change_lead(
    match: str, do: Literal["take-over", "give-back"], state: Path | None, confirm: Callable[[str], bool]
) -> str:
    """Who leads then. `confirm`: whether somebody knows that a site does not lead any more."""
    with written_down(state or usual_state(), do, match):
        try:
            body = ask("POST", "/leads", state, LeadChange(match=match, do=do))
        except Refused as refused:
            if refused.code != _CONFIRM:
                raise
            if not confirm(str(refused)):
                raise GatewayError("nothing was changed") from None
            body = ask("POST", "/leads", state, LeadChange(match=match, do=do, is_confirmed=True))
    found = msgspec.json.decode(body, type=LeadsView)
    site = next(one.site for one in found.leads if one.match == match)
    return f"{site} leads {match}"
