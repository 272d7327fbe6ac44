"""`gateway uplinks`: the traffic of each uplink, and the messages that brokers refuse."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.figures import size
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.text import table, write_out
from gateway.terminal.url_option import url_option

if TYPE_CHECKING:
    from gateway.pipeline.views.lines import LineInterval, LineView
    from gateway.pipeline.views.source import BudgetStatus

_HEIGHTS: Final = " ▁▂▃▄▅▆▇█"
_PLAIN_HEIGHTS: Final = " ._-=+*#@"
_MARKS: Final = {"good": " ", "limited": "~", "bad": "!", "offline": "x"}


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
        show_uplinks(url, as_json=as_json)


@uplinks.command(short_help="List the topics whose messages a broker refuses.")
@JSON_OPTION
@state_option()
def refused(as_json: bool, state: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """List the topics that have refused messages on disk, with their number and the reason."""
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
    done = change_refused(state, {"do": "resend", "uplink": uplink, "topic": topics, **fields})
    write_out(f"retrying {done}; `gateway uplinks refused` shows what is left")


@uplinks.command(short_help="Delete refused messages.")
@click.option("--all", "is_all", is_flag=True, help="Delete those of all topics.")
@_change
def discard(uplink: str, topics: tuple[str, ...], state: Path | None, *, is_all: bool, **fields: str) -> None:
    """Delete the refused messages of these topics for good. The request is audited."""
    if is_all == bool(topics):
        raise click.UsageError("expected either topics or --all")
    write_out(
        f"discarded {change_refused(state, {'do': 'discard', 'uplink': uplink, 'topic': topics, **fields})}"
    )


def lines_of(uplinks: Sequence[LineView], *, width: int, is_unicode: bool) -> Iterator[str]:
    """For people: a row for each, then the plots of those that have a past."""
    if not uplinks:
        yield "no uplinks"
        return
    head = ("UPLINK", "LINE", "CARRIES", "NEW VALUES", "BUDGET")
    columns = len(head) if any(one.budget for one in uplinks) else len(head) - 1
    yield from table([row[:columns] for row in (head, *map(_row, uplinks))])
    yield from (f"{one.name}: {one.sends_less}" for one in uplinks if one.sends_less)
    for one in uplinks:
        if one.past:
            yield ""
            yield from plot_of(one, width=width, is_unicode=is_unicode)


def _row(one: LineView) -> tuple[str, ...]:
    if one.carries is None:
        carries = "not known yet"
    else:
        carries = f"{'at least ' if one.at_least else ''}{size(round(one.carries))}/s"
    return (one.name, one.line, carries, f"{size(round(one.need))}/s", _budget(one.budget))


def _budget(budget: BudgetStatus | None) -> str:
    if budget is None:
        return ""
    share = budget.used_bytes / budget.limit_bytes
    return f"{share:.0%} of {size(budget.limit_bytes)} until {budget.ends[:10]}"


def plot_of(one: LineView, *, width: int, is_unicode: bool) -> Iterator[str]:
    """What was sent, one column for some minutes, with a mark below where the line was not good."""
    past = _fitted(one.past, width)
    most = max(moment.sent for moment in past)
    heights = _HEIGHTS if is_unicode else _PLAIN_HEIGHTS
    yield f"{one.name}: sent, at most {size(round(most))}/s"
    top = len(heights) - 1
    yield "".join([heights[0 if not most else -int(-moment.sent * top // most)] for moment in past])
    marks = "".join([_MARKS[moment.line] for moment in past]).rstrip()
    if marks:
        yield marks
        yield "~ limited  ! bad  x offline"
    yield f"{past[0].until[:16]} to {past[-1].until[:16]} UTC"


def _fitted(past: Sequence[LineInterval], width: int) -> list[LineInterval]:
    """At most `width` columns: of several moments the most that was sent, and the worst line."""
    from gateway.pipeline.views.lines import LineInterval

    step = -(-len(past) // max(1, width))
    groups = [past[at : at + step] for at in range(0, len(past), step)]
    order = tuple(_MARKS)
    return [
        LineInterval(
            until=group[-1].until,
            line=max((moment.line for moment in group), key=order.index),
            sent=max(moment.sent for moment in group),
        )
        for group in groups
    ]


def show_uplinks(url: str, *, as_json: bool) -> None:
    """Ask the gateway at `url` and print. Raises `GatewayError` where it does not answer."""
    from gateway.terminal.console import Console
    from gateway.terminal.gateway_client import GatewayClient
    from gateway.terminal.table import glyphs_for

    console = Console()
    client = GatewayClient(url)
    try:
        uplinks = client.uplinks().uplinks
    finally:
        client.close()
    if as_json:
        lines = [msgspec.json.encode(one).decode() for one in uplinks]
    else:
        is_unicode = glyphs_for(console).is_unicode
        lines = list(lines_of(uplinks, width=min(console.width, 144), is_unicode=is_unicode))
    write_out("\n".join(lines))


def list_refused(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Yield a line for each topic that has refused messages. Raises `GatewayError`."""
    from gateway.api.refused import PATH
    from gateway.pipeline.views.refused import RefusedList
    from gateway.terminal.control_client import call

    topics = msgspec.json.decode(call("GET", PATH, state, {}), type=RefusedList).topics
    if as_json:
        yield from (msgspec.json.encode(view).decode() for view in topics)
    elif not topics:
        yield "no refused messages"
    else:
        rows = [
            (
                view.uplink,
                view.topic,
                str(view.messages),
                size(view.size_bytes),
                f"{view.since[:19]}Z",
                "being resent" if view.is_resending else view.reason,
            )
            for view in topics
        ]
        yield from table([("UPLINK", "TOPIC", "MESSAGES", "SIZE", "SINCE", "REASON"), *rows])


def change_refused(state: Path | None, fields: Mapping[str, str | Sequence[str]]) -> str:
    """Send a request to resend or discard, and describe what it applied to. Raises `GatewayError`."""
    from gateway.api.refused import PATH
    from gateway.pipeline.views.refused import RefusedDone
    from gateway.terminal.control_client import call

    done = msgspec.json.decode(call("PUT", PATH, state, fields), type=RefusedDone)
    return f"{_count(done.messages, 'message')} of {_count(done.topics, 'topic')}"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"
