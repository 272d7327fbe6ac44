"""The part of `gateway cluster` by which people decide what sites could not agree on."""

from __future__ import annotations

from pathlib import Path
from typing import Final, Literal

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

_STATE: Final = state_option()


@click.command(short_help="Decide a write that waits for another site.")
@click.argument("write", required=False)
@click.argument("decision", type=click.Choice(["write", "drop"]), required=False)
@_STATE
def settle(write: str | None, decision: Literal["write", "drop"] | None, state: Path | None) -> None:
    """Show writes that this site has promised to another one, and whose decision it does not know.

    Their keys are locked until the other site is reached. If that lasts too long, `settle NAME write` makes
    the write here, and `settle NAME drop` drops it: ask the other site what it has. The audit says who did.
    """
    from gateway.cluster.cli.agreement_client import promises
    from gateway.cluster.cli.agreement_client import settle as settle_one

    if write is None:
        for line in promises(state):
            echo(line)
        return
    if decision is None:
        raise click.UsageError("Missing argument 'DECISION': write or drop.")
    echo(settle_one(write, decision, state))


@click.command(short_help="Show which site writes which keys.")
@_STATE
def leads(state: Path | None) -> None:
    """Show which site writes the keys of each rule with `lead`, and the writes that are set aside here."""
    from gateway.cluster.cli.agreement_client import leads as leads_of

    for line in leads_of(state):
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
    from gateway.cluster.cli.agreement_client import change_lead

    def confirm(what: str) -> bool:
        echo(what, err=True)
        return yes or click.confirm("Is that site off, or cut off from everybody who writes there?", err=True)

    echo(change_lead(keys, "take-over", state, confirm))


@click.command("give-back", short_help="Return keys to the site that leads them by the rules.")
@click.argument("keys")
@_STATE
def give_back(keys: str, state: Path | None) -> None:
    """Return KEYS to the site that the rule names, once that has everything. Run this where they are led."""
    from gateway.cluster.cli.agreement_client import change_lead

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
    from gateway.cluster.cli.agreement_client import settle_set_aside

    if bool(key) == is_all:
        raise click.UsageError("Give either KEY or --all.")
    echo(settle_set_aside(do, key or "", state))


COMMANDS: Final = (settle, leads, take_over, give_back, recover, dismiss)
