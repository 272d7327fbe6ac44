"""Commands of a gateway's agent."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import write_out

_STATE: Final = state_option()


@click.command(short_help="Show what this gateway runs, and which updates it waits for.")
@JSON_OPTION
@_STATE
def local(state: Path | None, *, as_json: bool) -> None:
    """Show this gateway's place in its fleet, its versions and its updates.

    It works also where neither gateway nor agent runs. Exits with 1 where something needs attention.
    """
    from gateway.fleet.cli.agent_client import local_view, show

    if not show(local_view(state), as_json=as_json):
        raise SystemExit(1)


@click.command("ask-now", short_help="Make this gateway ask for updates now.")
@_STATE
def ask_now(state: Path | None) -> None:
    """Ask the server for updates, and show the result. Exits with 1 where the server is not reached."""
    from gateway.fleet.cli.agent_client import ask_agent, show

    view = ask_agent(state, "ask-now")
    show(view)
    if view.contact_trouble:
        raise SystemExit(1)


@click.command("update-now", short_help="Install a roll-out on this gateway without waiting.")
@click.argument("number")
@_STATE
def update_now(number: str, state: Path | None) -> None:
    """Fetch and install the roll-out NUMBER now, or try it again where it has failed.

    It waits for no turn or cheap hour, but for the roll-out's first moment. Run by root, it also waits for
    no window.
    """
    from gateway.fleet.cli.agent_client import install_now, update_lines

    write_out("\n".join(update_lines(install_now(state, number))))


@click.command(short_help="Run this gateway's agent; its service does that.")
@_STATE
def agent(state: Path | None) -> None:
    """Ask for updates, fetch them, and report, until it is stopped."""
    words = ("-I" if sys.flags.isolated else "-P", "-m", "gateway.fleet.agent")
    # A new process has half the memory of this one, which has loaded the command line.
    os.execv(sys.executable, [sys.executable, *words, *([] if state is None else ["--state", str(state)])])  # noqa: S606 - itself


COMMANDS: Final[tuple[click.Command, ...]] = (local, ask_now, update_now, agent)
