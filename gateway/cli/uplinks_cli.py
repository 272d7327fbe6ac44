"""`gateway uplinks` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.text import write_out
from gateway.terminal.url_option import url_option


def _change(command: Command) -> Command:
    """Add the arguments and options that `resend` and `discard` share."""
    for decorate in (
        state_option(),
        BY_OPTION,
        click.option("--why", default="", help="The reason, for the audit."),
        click.argument("topics", metavar="[TOPIC]...", nargs=-1),
        click.argument("uplink", metavar="UPLINK"),
    ):
        command = decorate(command)
    return command


@click.group(invoke_without_command=True, short_help="Show the lines of uplinks, and what brokers refuse.")
@JSON_OPTION
@url_option
@click.pass_context
def uplinks(context: click.Context, as_json: bool, url: str) -> None:  # noqa: FBT001 - as click hands it over
    """Show what the line of each uplink carries, what there is to send, and a plot of the last day."""
    if context.invoked_subcommand is None:
        from gateway.cli.uplinks_client import show_uplinks

        show_uplinks(url, as_json=as_json)


@uplinks.command(short_help="List the topics whose messages a broker refuses.")
@JSON_OPTION
@state_option()
def refused(as_json: bool, state: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """List the topics that have refused messages on disk, with their number and the reason."""
    from gateway.cli.refused_client import list_refused

    write_out("\n".join(list_refused(state, as_json=as_json)))


@uplinks.command(short_help="Retry refused messages now.")
@click.option(
    "--to", default="", metavar="TOPIC", help="Send the messages of one TOPIC to this topic instead."
)
@click.option(
    "--via", default="", metavar="UPLINK", help="Move the messages to this uplink, which sends them."
)
@_change
def resend(uplink: str, topics: tuple[str, ...], state: Path | None, **fields: str) -> None:
    """Retry the refused messages of these topics now, or of all topics. The request is audited."""
    from gateway.cli.refused_client import change_refused

    done = change_refused(state, {"do": "resend", "uplink": uplink, "topic": topics, **fields})
    write_out(f"retrying {done}; `gateway uplinks refused` shows what is left")


@uplinks.command(short_help="Delete refused messages.")
@click.option("--all", "is_all", is_flag=True, help="Delete those of all topics.")
@_change
def discard(uplink: str, topics: tuple[str, ...], state: Path | None, *, is_all: bool, **fields: str) -> None:
    """Delete the refused messages of these topics for good. The request is audited."""
    from gateway.cli.refused_client import change_refused

    if is_all == bool(topics):
        raise click.UsageError("expected either topics or --all")
    write_out(
        f"discarded {change_refused(state, {'do': 'discard', 'uplink': uplink, 'topic': topics, **fields})}"
    )
