"""The `gateway cluster` commands with which an operator resolves in-doubt writes and moves leadership between
sites.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.json_output import emit, fields_of, json_option, time_from_ms
from gateway.terminal.text import echo, table

if TYPE_CHECKING:
    from gateway.cluster.storage.api.agreement import LeaderView, LeadsView, PromisesView, SetAsideView

_STATE: Final = state_option()
NO_CONTACT_S: Final = 20.0
_CONFIRM: Final = 428


@click.command(short_help="Commit or drop a write that is waiting for another site.")
@click.argument("write", required=False)
@click.argument("decision", type=click.Choice(["write", "drop"]), required=False)
@_STATE
@json_option
def settle(write: str | None, decision: Literal["write", "drop"] | None, state: Path | None) -> None:
    """List in-doubt writes, or decide one manually.

    These are writes that this site has promised to another site, and whose decision it has not received.
    Their keys are locked until the other site is reachable. If that takes too long, check what the other site
    has: `settle NAME write` applies the write here, and `settle NAME drop` discards it. The audit log records
    who decided.
    """
    if write is None:
        show_promises(state)
        return
    if decision is None:
        raise click.UsageError("Missing argument 'DECISION': write or drop.")
    emit({"write": write, "decision": decision}, resolve_write(write, decision, state))


@click.command(short_help="Show which site leads which keys.")
@_STATE
@json_option
def leads(state: Path | None) -> None:
    """Show the leading site of each rule with `lead`.

    Also lists the writes that are set aside at this site.
    """
    show_leads(state)


@click.command("take-over", short_help="Make this site the leader for a rule's keys.")
@click.argument("keys")
@click.option(
    "--yes", is_flag=True, help="Confirm that the leading site is off, or cut off from all its writers."
)
@_STATE
def take_over(keys: str, state: Path | None, *, yes: bool) -> None:
    """Make this site the leader for KEYS.

    KEYS is the rule's pattern, such as `recipes/*`. If the leading site is reachable, it hands over all
    changes first. Otherwise this command shows what may be lost, and asks whether that site is off: if two
    sites write the same keys, the changes of one are lost.
    """

    def confirm(warning: str) -> bool:
        echo(warning, err=True)
        return yes or click.confirm(
            "Is that site off, or cut off from all clients that write there?", err=True
        )

    echo(change_leader(keys, "take-over", state, confirm))


@click.command("give-back", short_help="Return leadership to the site named in the rule.")
@click.argument("keys")
@_STATE
def give_back(keys: str, state: Path | None) -> None:
    """Return leadership of KEYS to the site in the rule.

    The transfer happens once that site has caught up. Run this at the current leading site.
    """
    echo(change_leader(keys, "give-back", state, lambda _: False))


@click.command(short_help="Reapply a write that was set aside.")
@click.argument("key", required=False)
@click.option("--all", "is_all", is_flag=True, help="Recover every key that is set aside at this site.")
@_STATE
def recover(key: str | None, state: Path | None, *, is_all: bool) -> None:
    """Reapply the set-aside write for KEY.

    The write replaces the key's value, through the leading site if there is one. Run this at the site where
    `gateway cluster leads` lists the key.
    """
    _resolve_set_aside("recover", key, state, is_all=is_all)


@click.command(short_help="Discard a write that was set aside.")
@click.argument("key", required=False)
@click.option("--all", "is_all", is_flag=True, help="Dismiss every key that is set aside at this site.")
@_STATE
def dismiss(key: str | None, state: Path | None, *, is_all: bool) -> None:
    """Permanently discard the set-aside write for KEY.

    The key keeps its current value.
    """
    _resolve_set_aside("dismiss", key, state, is_all=is_all)


def _resolve_set_aside(
    do: Literal["recover", "dismiss"], key: str | None, state: Path | None, *, is_all: bool
) -> None:

    if bool(key) == is_all:
        raise click.UsageError("Specify either KEY or --all.")
    echo(resolve_set_aside(do, key or "", state))


COMMANDS: Final = (settle, leads, take_over, give_back, recover, dismiss)


def show_promises(state: Path | None) -> None:
    """Print a line for each in-doubt write, and for each manual decision that differs from the
    other site's.
    """
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import PromisesView

    view = msgspec.json.decode(request_sites("GET", "/promises", state), type=PromisesView)
    waiting = [fields_of(promise, since=time_from_ms(promise.since_ms)) for promise in view.promises]
    emit({"waiting": waiting, "conflicts": view.conflicts}, *_promise_lines(view))


def _promise_lines(view: PromisesView) -> Iterator[str]:
    if not view.promises and not view.conflicts:
        yield "no write is waiting for another site"
    if view.promises:
        rows = [
            (
                promise.name,
                promise.coordinator,
                time_from_ms(promise.since_ms) or "",
                ", ".join(promise.keys),
            )
            for promise in view.promises
        ]
        yield from table([("NAME", "COORDINATOR", "SINCE", "KEYS"), *rows])
    for conflict in view.conflicts:
        decision = "written" if conflict.was_written else "dropped"
        yield (
            f"! {', '.join(conflict.keys)}: {decision} here by {conflict.by}, but not "
            f"at {conflict.coordinator}: write it again"
        )


def resolve_write(name: str, decision: Literal["write", "drop"], state: Path | None) -> str:
    """Apply or discard an in-doubt write, and return a message. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import Settlement
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    with audited(state or default_state_dir(), "settle-write", f"{name}: {decision}"):
        request_sites("POST", "/promises", state, Settlement(name=name, do=decision))
    return f"{name} was {'written' if decision == 'write' else 'dropped'} at this site"


def show_leads(state: Path | None) -> None:
    """Print a line for each rule with a leading site, and for each set-aside write."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import LeadsView

    view = msgspec.json.decode(request_sites("GET", "/leads", state), type=LeadsView)
    emit(view, *_leadership_lines(view))


def _leadership_lines(view: LeadsView) -> Iterator[str]:
    if not view.leads:
        yield "no rule has a leading site"
    else:
        rows = [(lead.match, lead.site, _state(lead)) for lead in view.leads]
        yield from table([("KEYS", "LEADER", "STATE"), *rows])
    yield from map(_set_aside_line, view.set_aside)
    if unlisted := view.set_aside_count - len(view.set_aside):
        yield f"! and {unlisted} more"
    if view.set_aside:
        yield "`gateway cluster recover KEY` reapplies a write, `gateway cluster dismiss KEY` discards it"


def _set_aside_line(write: SetAsideView) -> str:
    description = f"{write.value!r}{'…' if write.size > len(write.value.encode()) else ''}"
    if write.kind != "value":
        description = "a deletion" if write.kind == "deletion" else f"an object of {write.size} bytes"
    labels = ", ".join(f"{name}={value}" for name, value in write.labels.items())
    description += f" ({labels})" if labels else ""
    if not write.site:
        return f"! {write.key} is set aside: {description} was only in a backup or an old copy"
    return f"! {write.key} is set aside: {write.site} wrote {description}, which other sites may lack"


def resolve_set_aside(do: Literal["recover", "dismiss"], key: str, state: Path | None) -> str:
    """Recover or dismiss a key, or all keys if `key` is empty. Raises `GatewayError` if some are left."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import SetAsideChange, SetAsideOutcome
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    request, done = SetAsideChange(do=do, key=key, is_all=not key), 0
    with audited(state or default_state_dir(), f"{do}-write", key or "all keys"):
        while True:
            outcome = msgspec.json.decode(
                request_sites("POST", "/set-aside", state, request), type=SetAsideOutcome
            )
            done += outcome.done
            if not outcome.left or not outcome.done:
                break
        text = f"{do}ed {done} {'key' if done == 1 else 'keys'}"
        if outcome.left:
            reasons = "; ".join(f"{name}: {reason}" for name, reason in [*outcome.failed.items()][:3])
            raise GatewayError(f"{text}, {outcome.left} still set aside: {reasons or 'timed out, try again'}")
    return text


def _state(lead: LeaderView) -> str:
    if lead.awaited:
        return f"writes wait until this site is compared with {' and '.join(lead.awaited)}"
    if lead.is_own:
        return "this site is the leader"
    if lead.is_paused:
        return f"paused: {lead.site} has a different rule"
    if lead.silent_s > NO_CONTACT_S:
        return f"no contact with {lead.site} for {lead.silent_s:.0f} s"
    if lead.missing:
        return f"replicating: {lead.missing} keys are up to {lead.age_s:.0f} s behind"
    return (
        "replicated to this site"
        if lead.is_whole and lead.missing is not None
        else "not fully replicated yet"
    )


def change_leader(
    match: str, do: Literal["take-over", "give-back"], state: Path | None, confirm: Callable[[str], bool]
) -> str:
    """Move leadership and return a message that names the new leader.

    `confirm` asks the operator whether the old leader is off.
    """
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import LeaderChange, LeadsView
    from gateway.terminal.access_audit import audited
    from gateway.terminal.control_client import ControlRequestError
    from gateway.terminal.http_client import default_state_dir

    with audited(state or default_state_dir(), do, match):
        try:
            body = request_sites("POST", "/leads", state, LeaderChange(match=match, do=do))
        except ControlRequestError as error:
            if error.code != _CONFIRM:
                raise
            if not confirm(str(error)):
                raise GatewayError("nothing was changed") from None
            body = request_sites("POST", "/leads", state, LeaderChange(match=match, do=do, is_confirmed=True))
    view = msgspec.json.decode(body, type=LeadsView)
    site = next(lead.site for lead in view.leads if lead.match == match)
    return f"{site} leads {match}"
