"""The part of `gateway cluster` by which people decide what sites could not agree on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, table

if TYPE_CHECKING:
    from gateway.cluster.storage.api.agreement import LeadView, SetAsideView

_STATE: Final = state_option()
SILENT_S: Final = 20.0
_CONFIRM: Final = 428


@click.command(short_help="Decide a write that waits for another site.")
@click.argument("write", required=False)
@click.argument("decision", type=click.Choice(["write", "drop"]), required=False)
@_STATE
def settle(write: str | None, decision: Literal["write", "drop"] | None, state: Path | None) -> None:
    """Show writes that this site has promised to another one, and whose decision it does not know.

    Their keys are locked until the other site is reached. If that lasts too long, `settle NAME write` makes
    the write here, and `settle NAME drop` drops it: ask the other site what it has. The audit says who did.
    """
    if write is None:
        for line in promises(state):
            echo(line)
        return
    if decision is None:
        raise click.UsageError("Missing argument 'DECISION': write or drop.")
    echo(settle_write(write, decision, state))


@click.command(short_help="Show which site writes which keys.")
@_STATE
def leads(state: Path | None) -> None:
    """Show which site writes the keys of each rule with `lead`, and the writes that are set aside here."""
    for line in lead_lines(state):
        echo(line)


@click.command("take-over", short_help="Have this site write keys that another one led.")
@click.argument("keys")
@click.option("--yes", is_flag=True, help="The site that led is off, or cut off from all who write there.")
@_STATE
def take_over(keys: str, state: Path | None, *, yes: bool) -> None:
    """Have this site write KEYS, as the rule has them: `recipes/*`.

    If the site that leads is reached, it hands everything over first. If not, this says what may be lost, and
    asks whether that site is off: two sites that write the same keys lose the work of one of them.
    """

    def confirm(what: str) -> bool:
        echo(what, err=True)
        return yes or click.confirm("Is that site off, or cut off from everybody who writes there?", err=True)

    echo(change_lead(keys, "take-over", state, confirm))


@click.command("give-back", short_help="Return keys to the site that leads them by the rules.")
@click.argument("keys")
@_STATE
def give_back(keys: str, state: Path | None) -> None:
    """Return KEYS to the site that the rule names, once that has everything. Run this where they are led."""
    echo(change_lead(keys, "give-back", state, lambda _: False))


@click.command(short_help="Write again what a former leader set aside.")
@click.argument("key", required=False)
@click.option("--all", "is_all", is_flag=True, help="Recover every key that is set aside at this site.")
@_STATE
def recover(key: str | None, state: Path | None, *, is_all: bool) -> None:
    """Write the set-aside content of KEY again, through the site that leads now.

    It replaces what the key holds now. Run this at the site where `gateway cluster leads` lists the key.
    """
    _settle_set_aside("recover", key, state, is_all=is_all)


@click.command(short_help="Discard what a former leader set aside.")
@click.argument("key", required=False)
@click.option("--all", "is_all", is_flag=True, help="Dismiss every key that is set aside at this site.")
@_STATE
def dismiss(key: str | None, state: Path | None, *, is_all: bool) -> None:
    """Discard the set-aside content of KEY for good. The key keeps what it holds now."""
    _settle_set_aside("dismiss", key, state, is_all=is_all)


def _settle_set_aside(
    do: Literal["recover", "dismiss"], key: str | None, state: Path | None, *, is_all: bool
) -> None:

    if bool(key) == is_all:
        raise click.UsageError("Give either KEY or --all.")
    echo(settle_set_aside(do, key or "", state))


COMMANDS: Final = (settle, leads, take_over, give_back, recover, dismiss)


def promises(state: Path | None) -> Iterator[str]:
    """A line for each, and for what people decided otherwise than the other site."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import PromisesView
    from gateway.core.figures import rfc3339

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


def settle_write(name: str, decision: Literal["write", "drop"], state: Path | None) -> str:
    """Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import Settlement
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.http_client import usual_state

    with written_down(state or usual_state(), "settle-write", f"{name}: {decision}"):
        ask("POST", "/promises", state, Settlement(name=name, do=decision))
    return f"{name} is {'written' if decision == 'write' else 'dropped'} at this site"


def lead_lines(state: Path | None) -> Iterator[str]:
    """A line for each rule with a site that leads."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import LeadsView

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
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import SetAsideChange, SetAsideOutcome
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.http_client import usual_state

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
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import LeadChange, LeadsView
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.control_client import Refused
    from gateway.terminal.http_client import usual_state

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
