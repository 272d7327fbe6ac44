"""`gateway uplinks`: shows the traffic of each uplink, and manages the messages that receivers reject."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.formatting import format_count, size
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.text import echo, table, write_lines, write_out
from gateway.terminal.url_option import gateway_options

if TYPE_CHECKING:
    from gateway.pipeline.views.network_links import LineInterval, LineView
    from gateway.pipeline.views.rejected import RejectedActionResult, RejectedMessageView
    from gateway.pipeline.views.source import BudgetStatus

_BARS: Final = " ▁▂▃▄▅▆▇█"
_ASCII_BARS: Final = " ._-=+*#@"
_MARKS: Final = {"good": " ", "limited": "~", "bad": "!", "offline": "x"}


def _change_options(command: Command) -> Command:
    """Add the arguments and options that `resend` and `discard` share."""
    for decorate in (
        state_option(),
        BY_OPTION,
        click.option("--why", default="", help="Reason for the audit log."),
        click.argument("topics", metavar="[TOPIC]...", nargs=-1),
        click.argument("uplink", metavar="UPLINK"),
    ):
        command = decorate(command)
    return command


@click.group(invoke_without_command=True, short_help="Show uplink throughput and rejected messages.")
@JSON_OPTION
@gateway_options
@click.pass_context
def uplinks(context: click.Context, as_json: bool, url: str) -> None:  # noqa: FBT001 - a click flag
    """Show the throughput of each uplink.

    Lists the capacity of each line and the rate of new values, with a plot of the last day.
    """
    if context.invoked_subcommand is None:
        show_uplinks(url, as_json=as_json)
    elif context.get_parameter_source("url") is click.core.ParameterSource.COMMANDLINE:
        echo(f"`{context.invoked_subcommand}` ignores --url and uses the gateway on this machine", err=True)


@uplinks.command(short_help="List the topics and tables that have rejected messages.")
@JSON_OPTION
@state_option()
def refused(as_json: bool, state: Path | None) -> None:  # noqa: FBT001 - a click flag
    """List the topics with rejected messages on disk.

    Shows the number of messages and the reason for each topic.
    """
    write_lines(list_rejected(state, as_json=as_json))


@uplinks.command(short_help="Show the rejected messages or rows, each with its reason.")
@click.argument("uplink", metavar="UPLINK")
@click.argument("topic", metavar="[TOPIC]", default="")
@JSON_OPTION
@state_option()
def show(uplink: str, topic: str, as_json: bool, state: Path | None) -> None:  # noqa: FBT001 - a click flag
    """Show the rejected messages of an uplink, or of one topic or table.

    Each has the reason for its last rejection. Use --json to save them before `discard`.
    """
    for line in show_rejected(state, uplink, topic, as_json=as_json):  # all may not fit into memory
        write_out(line)


@uplinks.command(short_help="Retry rejected messages now.")
@click.option(
    "--to", default="", metavar="TOPIC", help="Send the messages of one TOPIC to this topic instead."
)
@click.option(
    "--via", default="", metavar="UPLINK", help="Move the messages to this uplink, which sends them."
)
@_change_options
def resend(uplink: str, topics: tuple[str, ...], state: Path | None, **fields: str) -> None:
    """Retry rejected messages now.

    Applies to the given topics, or to all topics. The request is audited.
    """
    done = change_rejected(state, {"do": "resend", "uplink": uplink, "topic": topics, **fields})
    write_out(f"retrying {_describe(done)}; `gateway uplinks refused` shows what remains")


@uplinks.command(short_help="Delete rejected messages.")
@click.option("--all", "is_all", is_flag=True, help="Delete the rejected messages of all topics.")
@_change_options
def discard(uplink: str, topics: tuple[str, ...], state: Path | None, *, is_all: bool, **fields: str) -> None:
    """Permanently delete rejected messages.

    Applies to the given topics. The request is audited.
    """
    if is_all == bool(topics):
        raise click.UsageError("expected either topics or --all")
    done = change_rejected(state, {"do": "discard", "uplink": uplink, "topic": topics, **fields})
    write_out(f"discarded {_describe(done)}")


@uplinks.command(short_help="Stop keeping values for a retired Sparkplug host.")
@click.argument("uplink", metavar="UPLINK")
@click.argument("host", metavar="HOST")
@click.option("--why", default="", help="Reason for the audit log.")
@BY_OPTION
@state_option()
def forget(state: Path | None, **fields: str) -> None:
    """Stop keeping values for a Sparkplug host, and delete those that wait for it.

    Values are kept again whenever the host is online. The request is audited.
    """
    records = format_count(change_rejected(state, {"do": "forget", **fields}).messages, "record")
    write_out(f"forgot the host {fields['host']}, and discarded {records}")


def _describe(done: RejectedActionResult) -> str:
    return f"{format_count(done.messages, 'message')} of {format_count(done.topics, 'topic')}"


def format_uplinks(uplinks: Sequence[LineView], *, width: int, is_unicode: bool) -> Iterator[str]:
    """Yield the text output: a table row per uplink, then a plot for each uplink that has history."""
    if not uplinks:
        yield "no uplinks"
        return
    head = ("UPLINK", "STATE", "THROUGHPUT", "NEW VALUES", "BUDGET")
    columns = len(head) if any(view.budget for view in uplinks) else len(head) - 1
    yield from table([row[:columns] for row in (head, *map(_row, uplinks))])
    yield from (f"{view.name}: {view.sends_less}" for view in uplinks if view.sends_less)
    for view in uplinks:
        if view.past:
            yield ""
            yield from plot_send_rate(view, width=width, is_unicode=is_unicode)


def _row(view: LineView) -> tuple[str, ...]:
    if view.carries is None:
        carries = "not measured yet"
    else:
        carries = f"{'at least ' if view.at_least else ''}{size(round(view.carries))}/s"
    return (view.name, view.line, carries, f"{size(round(view.need))}/s", _budget(view.budget))


def _budget(budget: BudgetStatus | None) -> str:
    if budget is None:
        return ""
    share = budget.used_bytes / budget.limit_bytes
    return f"{share:.0%} of {size(budget.limit_bytes)} until {budget.ends[:10]}"


def plot_send_rate(view: LineView, *, width: int, is_unicode: bool) -> Iterator[str]:
    """Yield a plot of the send rate over time, with marks below the intervals in which the line was
    not good.
    """
    past = _downsample(view.past, width)
    peak = max(interval.sent for interval in past)
    heights = _BARS if is_unicode else _ASCII_BARS
    yield f"{view.name}: send rate, peak {size(round(peak))}/s"
    top = len(heights) - 1
    yield "".join([heights[0 if not peak else -int(-interval.sent * top // peak)] for interval in past])
    marks = "".join([_MARKS[interval.line] for interval in past]).rstrip()
    if marks:
        yield marks
        yield "~ limited  ! bad  x offline"
    yield f"{past[0].until[:16]} to {past[-1].until[:16]} UTC"


def _downsample(past: Sequence[LineInterval], width: int) -> list[LineInterval]:
    """Downsample the intervals to at most `width`, keeping each group's highest send rate and worst link
    state.
    """
    from gateway.pipeline.views.network_links import LineInterval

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
    """Query the gateway at `url` and print its uplinks. Raises `GatewayError` if it does not respond."""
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
        lines = [msgspec.json.encode(view).decode() for view in uplinks]
    else:
        is_unicode = glyphs_for(console).is_unicode
        lines = list(format_uplinks(uplinks, width=min(console.width, 144), is_unicode=is_unicode))
    write_lines(lines)


def list_rejected(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Yield a line for each topic that has rejected messages. Raises `GatewayError`."""
    from gateway.api.rejected import PATH
    from gateway.pipeline.views.rejected import RejectedList
    from gateway.terminal.control_client import call

    topics = msgspec.json.decode(call("GET", PATH, state, {}), type=RejectedList).topics
    if as_json:
        yield from (msgspec.json.encode(view).decode() for view in topics)
    elif not topics:
        yield "no rejected messages"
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


def show_rejected(state: Path | None, uplink: str, topic: str, *, as_json: bool) -> Iterator[str]:
    """Yield the lines for the rejected messages of an uplink. Raises `GatewayError`."""
    from gateway.api.rejected import PATH
    from gateway.pipeline.views.rejected import RejectedMessagePage
    from gateway.terminal.control_client import call

    fields = {"uplink": uplink, "topic": topic}
    while True:
        page = msgspec.json.decode(call("GET", f"{PATH}/messages", state, fields), type=RejectedMessagePage)
        for view in page.messages:
            yield from [msgspec.json.encode(view).decode()] if as_json else format_rejected(view)
        if page.after is None:
            break
        fields["after"] = str(page.after)
    if not as_json and "after" not in fields:
        yield "no rejected messages"


def format_rejected(view: RejectedMessageView) -> Iterator[str]:
    """Yield a message's topic and reason, and then its payload. Of a table's row, only time and values."""
    text = view.payload if view.encoding == "utf-8" else f"base64:{view.payload}"
    with suppress(msgspec.DecodeError, RecursionError):
        match msgspec.json.decode(text):
            case {"values": dict(values), "context": {"time": str(time)}}:
                text = f"{time}  {msgspec.json.encode(values).decode()}"
    for line in (f"{view.topic}: {view.reason}", f"  {text}"):
        yield line if line.isprintable() else line.encode("unicode_escape").decode()


def change_rejected(state: Path | None, fields: Mapping[str, str | Sequence[str]]) -> RejectedActionResult:
    """Send a request to resend, discard or forget. Raises `GatewayError`."""
    from gateway.api.rejected import PATH
    from gateway.pipeline.views.rejected import RejectedActionResult
    from gateway.terminal.control_client import call

    return msgspec.json.decode(call("PUT", PATH, state, fields), type=RejectedActionResult)
