"""`gateway probe s7`: identifies a controller, and reads or writes variables with the driver's own code."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from drivers.s7.address import parse_address
from drivers.s7.client import NoResponseError, S7Client, connect
from drivers.s7.errors import Cause, ControllerError
from drivers.s7.models import S7Link, S7Tag
from drivers.s7.variable import Area, Variable
from gateway.aio.transport.error_text import explain
from gateway.config.faults import validate
from gateway.config.parsing.tree import FilePosition
from gateway.config.parsing.tree import Mapping as Tree
from gateway.core.errors import LinkError
from gateway.core.point import Value, ValueType
from gateway.kit.probe.links import confirm_request, link_of_config, link_of_options
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo, table

_LIKELY_TYPES: Final = {"W": ("Word", "Int"), "D": ("DWord", "DInt", "Real")}
_MODULE_LIST: Final = 0x0011  # system status list with the order number
_ORDER_NUMBER: Final = slice(10, 30)  # after the list's header and the record's index
_BYTES_SHOWN: Final = 12


def run_probe(
    source: str,
    words: Sequence[str],
    options: Mapping[str, object],
    tag_keys: Mapping[str, object],
    *,
    is_sure: bool,
) -> None:
    """Execute one request. `options` mirror the keys of a link. Raises `GatewayError` or `UsageError`."""
    if Path(source).exists():
        if not words or any(value is not None for value in options.values()):
            raise click.UsageError("expected DIR and LINK without connection options, or a HOST")
        link, _ = link_of_config(source, words[0], S7Link, lambda *_: (None, ()), what="S7 link")
        words = words[1:]
    else:
        link, _ = link_of_options("s7", {"host": source, **options}, S7Link, lambda *_: (None, ()))
    keys = {key: value for key, value in tag_keys.items() if value is not None}
    request: Callable[[S7Client], Awaitable[bool]]
    match list(words):
        case [] | ["info"]:
            request = partial(_identify, link)
        case ["read", *addresses] if addresses:
            request = partial(_read, [(address, _candidates(address, keys)) for address in addresses])
        case ["write", address, text]:
            variable = _variable({"at": address, **keys, "write": {}})
            data = _encode(variable, text)
            if not confirm_request(f"write {text} to {address} as {variable.data_type}", is_sure=is_sure):
                raise SystemExit(1)
            request = partial(_write, address, variable, data)
        case _:
            raise click.UsageError(
                f"found {' '.join(words)!r}, expected info, read ADDRESS… or write ADDRESS VALUE"
            )
    if not asyncio.run(_run(link, request)):
        raise SystemExit(1)


async def _run(link: S7Link, request: Callable[[S7Client], Awaitable[bool]]) -> bool:
    try:
        async with connect(link, Counter()) as client:
            return await request(client)
    except (OSError, LinkError) as error:
        raise LinkError(f"{link.host}: {explain(error)}") from None


def _variable(keys: Mapping[str, object]) -> Variable:
    nowhere = Tree(FilePosition("", 1, 1))
    tag, problems = validate(S7Tag, nowhere, dict(keys), nowhere.place)
    for _, found, expected in problems:
        raise click.UsageError(
            f"{keys['at']}: found {found}, expected {expected.replace('type: ', '--type ')}"
        )
    assert isinstance(tag, S7Tag)
    return tag.variable()


def _candidates(text: str, keys: Mapping[str, object]) -> list[Variable]:
    """Return the variable at an address, or one for each likely type if only its width is known."""
    try:
        address = parse_address(text)
    except ValueError as error:
        raise click.UsageError(f"found {text!r}, expected {error}") from None
    if "type" in keys or address.type or address.width not in _LIKELY_TYPES:
        return [_variable({"at": text, **keys})]
    return [_variable({"at": text, **keys, "type": name}) for name in _LIKELY_TYPES[address.width]]


def _encode(variable: Variable, text: str) -> bytes:
    value: Value = text
    if variable.value_type is not ValueType.STRING:
        try:
            value = int(text, 16) if text.lower().startswith("0x") else json.loads(text)
        except ValueError:
            raise click.UsageError(f"found {text!r}, expected a number, true, false or a JSON list") from None
    if variable.type == "bool" and variable.shape:
        raise click.UsageError("found a Bool array, expected one bit: a write would change its neighbours")
    try:
        return variable.encode(value)
    except ValueError as error:
        raise click.UsageError(str(error)) from None


async def _identify(link: S7Link, client: S7Client) -> bool:
    """Print what the CPU reports. A LOGO! disconnects instead, which is not a failure."""
    mode = order_number = None
    try:
        mode = await client.halted_mode(reconnects=True) or "RUN"
        record = await client.read_szl(_MODULE_LIST, 0)
        order_number = record[_ORDER_NUMBER].decode("ascii", "replace").strip(" \0") or None
    except (ControllerError, NoResponseError, LinkError) as error:
        echo(f"the CPU does not identify itself: {error}", err=True)
    rows = [
        ("connected", f"{link.host}, {link.cpu()}"),
        ("order number", order_number or "not reported"),
        ("mode", mode or "not reported"),
        ("PDU size", f"{client.pdu_length} bytes"),
    ]
    record_of_cpu = {"order_number": order_number, "mode": mode, "pdu_bytes": client.pdu_length}
    emit({"kind": "controller", **record_of_cpu}, *table(rows))
    return True


async def _read(addresses: list[tuple[str, list[Variable]]], client: S7Client) -> bool:
    """Print a row for each variable. Return whether each address had a value in at least one type."""
    records: list[dict[str, Any]] = []
    for address, variables in addresses:
        row = {"kind": "value", "at": address, "value": None, "bytes": None, "problem": None}
        try:
            data = await client.read_variable(variables[0])
        except ControllerError as error:
            records.append(
                {**row, "type": str(variables[0].data_type), "problem": _reason(error, variables[0])}
            )
            continue
        for variable in variables:
            records.append({**row, "type": str(variable.data_type), "bytes": data})
            try:
                records[-1]["value"] = variable.decode(data)
            except ValueError as error:
                records[-1]["problem"] = str(error)
    heading, *lines = table([("ADDRESS", "TYPE", "BYTES", "VALUE"), *map(_row, records)])
    echo(heading)
    for record, line in zip(records, lines, strict=True):
        emit(record, line)
    return {record["at"] for record in records if not record["problem"]} == {text for text, _ in addresses}


def _row(record: Mapping[str, Any]) -> tuple[str, ...]:
    data = record["bytes"] or b""
    shown = data[:_BYTES_SHOWN].hex(" ") + " …" * (len(data) > _BYTES_SHOWN)
    value = record["problem"] or json.dumps(record["value"], ensure_ascii=False)
    return record["at"], record["type"], shown or "-", value


def _reason(error: ControllerError, variable: Variable) -> str:
    if error.is_address and variable.area is Area.DATA_BLOCK:
        return f"{error}: DB{variable.db} is missing, too short or optimized"
    return str(error)


async def _write(address: str, variable: Variable, data: bytes, client: S7Client) -> bool:
    sent: list[bool] = []
    try:
        await client.check_declared(variable)
        await client.write(variable, data, lambda: sent.append(True))
    except ControllerError as error:
        outcome = "the outcome is unknown" if sent and error.cause is Cause.FAULT else "nothing was written"
        raise LinkError(f"{address}: {_reason(error, variable)}; {outcome}") from None
    except LinkError as error:
        raise LinkError(f"{error}; {'the outcome is unknown' if sent else 'nothing was written'}") from None
    emit({"kind": "written", "at": address}, f"{address} was written; it now reads:")
    return await _read([(address, [variable])], client)
