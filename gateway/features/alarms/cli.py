"""`gateway alarms`: the list of alarms of a running gateway, and what people do about them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
import msgspec

from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, Command, state_option
from gateway.terminal.hooks import CommandHooks, NoticeLine, Page, PageReader, Row
from gateway.terminal.text import table, tell_done, write_out

if TYPE_CHECKING:
    from gateway.features.alarms.payloads import AlarmList, AlarmView
    from gateway.pipeline.views.source import Status
    from gateway.terminal.gateway_client import GatewayClient

_STATE: Final = state_option("directory")
_NAMES: Final = click.argument("names", metavar="NAME...", nargs=-1, required=True)
_WHY: Final = click.option("--why", default="", help="A comment, in a few words.")
_REASON: Final = click.option("--why", required=True, help="The reason, in a few words.")
_MISSING: Final = "this gateway has no alarms: see `alarm` of tags in its configuration"


def _person(command: Command, why: Callable[[Command], Command] = _WHY) -> Command:
    for option in (_STATE, BY_OPTION, why, _NAMES):
        command = option(command)
    return command


def _person_with_reason(command: Command) -> Command:
    return _person(command, _REASON)


@click.group(invoke_without_command=True, short_help="List alarms; acknowledge, comment and shelve them.")
@JSON_OPTION
@_STATE
@click.pass_context
def alarms(context: click.Context, as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """List the alarms of a running gateway, the highest priority first, then the newest.

    NAME is that of an alarm in the list, such as tank/level:high. A tag or a device stands for all its
    alarms, and `*` for any text: 'tank-*'.
    """
    if context.invoked_subcommand is None:
        write_out("\n".join(listed(directory, as_json=as_json)))


@alarms.command(short_help="Say that somebody has seen it.")
@_person
def acknowledge(names: tuple[str, ...], **person: Any) -> None:
    """Say that you have seen alarms. Those that have cleared leave the list."""
    _ask("acknowledge", names, person)


@alarms.command(short_help="Say that the cause was dealt with.")
@_person
def confirm(names: tuple[str, ...], **person: Any) -> None:
    """Say that the cause of acknowledged alarms was dealt with."""
    _ask("confirm", names, person)


@alarms.command(short_help="Add a comment.")
@_person
def comment(names: tuple[str, ...], **person: Any) -> None:
    """Add the comment of --why to alarms. Nothing else changes."""
    _ask("comment", names, person)


@alarms.command(short_help="Silence alarms for some time.")
@click.option("--for", "duration", metavar="DURATION", default="8h", show_default=True, help="How long.")
@_person_with_reason
def shelve(names: tuple[str, ...], duration: str, **person: Any) -> None:
    """Silence alarms for some time. Their tags are read and sent as before."""
    _ask("shelve", names, person, **{"for": duration})


@alarms.command(short_help="End shelving.")
@_person
def unshelve(names: tuple[str, ...], **person: Any) -> None:
    """End the shelving of alarms before its time."""
    _ask("unshelve", names, person)


@alarms.command("out-of-service", short_help="Silence alarms until they are returned to service.")
@_person
def out_of_service(names: tuple[str, ...], **person: Any) -> None:
    """Silence alarms until `gateway alarms in-service`. Their tags are read and sent as before."""
    _ask("out-of-service", names, person)


@alarms.command("in-service", short_help="Return alarms to service.")
@_person
def in_service(names: tuple[str, ...], **person: Any) -> None:
    """Return alarms to service."""
    _ask("in-service", names, person)


def _ask(action: str, names: tuple[str, ...], person: dict[str, Any], **fields: str) -> None:

    directory = person.pop("directory")
    tell_done(*ask(action, names, directory, {**person, **fields}))


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """The list of alarms, a line each. Raises `GatewayError`."""
    from gateway.features.alarms.payloads import PATH, AlarmList
    from gateway.terminal.control_client import call

    body = call("GET", PATH, state, {}, missing=_MISSING)
    found = msgspec.json.decode(body, type=AlarmList)
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in found.alarms)
    else:
        yield from lines_of(found)


def lines_of(found: AlarmList) -> Iterator[str]:
    """For people: those that are silenced are at the end."""
    if found.flood:
        yield "A flood of alarms: look at the urgent ones first."
    if not found.alarms:
        yield "no alarms"
        return
    heard, silenced = found.parts()
    head = ("PRIORITY", "SINCE", "STATE", "NAME", "VALUE", "TEXT")
    yield from table([head, *map(_row, (*heard, *silenced))])


def _row(one: AlarmView) -> tuple[str, ...]:
    cells = (one.priority, one.since, one.state, one.name, one.value_text(), one.notes())
    return tuple([" ".join(text.split()) for text in cells])  # a device's text may have several lines


def ask(
    action: str, names: Sequence[str], state: Path | None, fields: Mapping[str, str]
) -> tuple[list[str], tuple[str, ...]]:
    """Have something done: what is so now, and why some were refused. Raises `GatewayError`."""
    from gateway.features.alarms.payloads import PATH, AlarmsDone
    from gateway.terminal.control_client import call

    given = {name: text for name, text in fields.items() if text}
    done = msgspec.json.decode(
        call("PUT", PATH, state, {"do": action, "name": names, **given}, missing=_MISSING), type=AlarmsDone
    )
    return [_said(one) for one in done.alarms], done.refused


def _said(one: AlarmView) -> str:
    until = f" until {one.shelved_until}" if one.shelved_until else ""
    return f"{one.name} is {one.state}{until}"


class Hooks(CommandHooks):
    """The alarms in `gateway watch`."""

    def watch_pages(self) -> Mapping[str, PageReader]:
        """Return the page `alarms`."""
        return {"alarms": _read_page}

    def watch_lines(self, status: Status) -> Iterator[NoticeLine]:
        """Yield the number of alarms that need attention, if there are any."""
        if isinstance(status.services, dict) and (reported := status.services.get("alarms")) is not None:
            from gateway.features.alarms.payloads import AlarmCounts

            counts = msgspec.convert(msgspec.to_builtins(reported), AlarmCounts)
            if summary := counts.said():
                yield NoticeLine(
                    "alarms", f"{summary}: gateway alarms", "bold red" if counts.urgent else "yellow"
                )


def _read_page(client: GatewayClient, status: Status) -> Page:
    from gateway.features.alarms.payloads import PATH, AlarmList
    from gateway.terminal.gateway_client import Refused

    try:
        return alarms_page(status, client.get(PATH, AlarmList))
    except Refused as refused:
        if refused.code != HTTPStatus.NOT_FOUND:  # the site defines no alarms
            raise
        return alarms_page(status, AlarmList(alarms=()))


def alarms_page(status: Status, listed: AlarmList) -> Page:
    """Return the alarms in the order of `gateway alarms`."""
    columns = ("priority", "since", "state", "alarm", "value", "")
    active, silenced = listed.parts()
    rows = [
        _page_row(alarm, "bad" if alarm.priority in {"urgent", "high"} else "warning") for alarm in active
    ]
    rows += [_page_row(alarm, "silenced") for alarm in silenced]
    alarms = "1 alarm" if len(active) == 1 else f"{len(active)} alarms"
    waiting = sum(not alarm.acknowledged for alarm in active)
    head = f"{status.gateway}  {alarms}, {waiting} not acknowledged, {len(silenced)} silenced"
    if listed.flood:
        head += "  A flood of alarms: look at the urgent ones first."
    return Page(head, columns, tuple(rows), "no alarms")


def _page_row(alarm: AlarmView, level: str) -> Row:
    return Row(
        (alarm.priority, alarm.since, alarm.state, alarm.name, alarm.value_text(), alarm.notes()), level
    )
