"""Asks a running gateway about patients, and words its answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from gateway.features.documents.patients.api import PATH, DeviceList, DeviceView
from gateway.terminal.control_client import call
from gateway.terminal.text import table


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """The devices, a line each. Raises `GatewayError`."""
    found = _call("GET", state, {}).devices
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in found)
    else:
        yield from table([("DEVICE", "BED", "MEASURES", "SINCE", "BY", "IN BED"), *map(_row, found)])


def _row(one: DeviceView) -> tuple[str, ...]:
    return (one.device, one.bed, one.patient or "nobody", one.since, one.by, one.in_bed)


def ask(state: Path | None, fields: Mapping[str, str]) -> str:
    """Have something said, and what is so now. Raises `GatewayError`."""
    found = _call("PUT", state, {name: text for name, text in fields.items() if text}).devices
    one = next(one for one in found if one.device == fields["device"])
    return f"{one.device} measures {one.patient or 'nobody'}{one.since and f' since {one.since}'}"


def _call(method: str, state: Path | None, fields: Mapping[str, str]) -> DeviceList:
    missing = "this gateway knows of no patients: see `patients` under `documents`"
    return msgspec.json.decode(call(method, PATH, state, fields, missing=missing), type=DeviceList)
