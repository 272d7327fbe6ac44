"""Asks a running gateway about its alarms, and words its answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.features.alarms.api import PATH, AlarmList, AlarmsDone, AlarmView
from gateway.terminal.control_client import call
from gateway.terminal.text import table

_MISSING: Final = "this gateway has no alarms: see `alarm` of tags in its configuration"


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """The list of alarms, a line each. Raises `GatewayError`."""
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
    given = {name: text for name, text in fields.items() if text}
    done = msgspec.json.decode(
        call("PUT", PATH, state, {"do": action, "name": names, **given}, missing=_MISSING), type=AlarmsDone
    )
    return [_said(one) for one in done.alarms], done.refused


def _said(one: AlarmView) -> str:
    until = f" until {one.shelved_until}" if one.shelved_until else ""
    return f"{one.name} is {one.state}{until}"
