"""`gateway probe`: send one manual request over a dedicated connection."""

from __future__ import annotations

from typing import Final

import click
import msgspec
from rich.text import Text

from drivers.modbus.address import parse
from drivers.modbus.one_shot_client import Exchange, OneShotClient
from drivers.modbus.tools import report
from drivers.modbus.tools.links import ToolLink, with_port_advice
from drivers.modbus.tools.probe_request import (
    ProbeArgumentError,
    Span,
    build_span,
    may_change_device,
    raw_pdu,
)
from drivers.modbus.tools.records import exchange_record, value_records
from drivers.modbus.wire.client import Broadcast, Response
from drivers.modbus.wire.describe import describe_request
from gateway.aio.host.loop import run as run_loop
from gateway.core.errors import LinkError
from gateway.core.point import Value
from gateway.kit.probe.links import confirm_request
from gateway.terminal.console import Console
from gateway.terminal.json_output import emit, is_json

_UNIT_MAX: Final = 255


class ProbeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A probe request. `span` describes how to interpret the values that are read."""

    unit: int
    request: bytes
    span: Span | None = None
    is_write: bool = False
    written: str = ""


def build_request(
    unit: str,
    address: str | None,
    *,
    kind: str | None,
    order: str,
    count: int | None,
    length: int | None,
    write: str | None,
    is_multiple: bool,
    pdu: str | None,
) -> ProbeRequest:
    """Build the request from the command-line arguments. Raises `click.UsageError`."""
    if not unit.isdecimal() or int(unit) > _UNIT_MAX:
        raise click.UsageError(f"UNIT: found {unit!r}, expected 0 to {_UNIT_MAX}")
    try:
        if pdu is not None:
            if address is not None or write is not None:
                raise ProbeArgumentError("--pdu: found an address or --write as well, expected only the PDU")
            return ProbeRequest(unit=int(unit), request=raw_pdu(pdu))
        if address is None:
            raise ProbeArgumentError("found no ADDRESS, expected one such as hr:100 or 40101, or --pdu")
        span = build_span(parse(address), kind=kind, order=order, count=count, length=length)
        if write is None:
            return ProbeRequest(unit=int(unit), request=span.request(), span=span)
        if span.values != 1 or (span.field is None and span.count != 1):
            raise ProbeArgumentError(f"--count: found {count} with --write, expected one value")
        request = span.write(write, is_multiple=is_multiple)
        return ProbeRequest(unit=int(unit), request=request, span=span, is_write=True, written=write)
    except ValueError as error:  # `ProbeArgumentError`, and what `parse` raises
        raise click.UsageError(str(error)) from None


def probe(
    wire: ToolLink,
    probe_request: ProbeRequest,
    *,
    timeout_ns: int | None,
    is_sure: bool,
    console: Console | None = None,
) -> int:
    """Send the request and print the result.

    Return 0 on success and 1 on an exception response or timeout. Raises `LinkError` or `click.UsageError`.
    """
    console = console or Console(highlight=False)
    if may_change_device(probe_request.request):
        description = (
            f"unit {probe_request.unit} at {wire.model.peer()}: {describe_request(probe_request.request)}"
        )
        if not confirm_request(description, is_sure=is_sure, effect="this may change the device's state"):
            return 1
    try:
        return run_loop(_Probe(wire, probe_request, timeout_ns or wire.model.timeout_ns, console).run())
    except LinkError as error:
        raise with_port_advice(error, wire) from None


class _Probe:
    def __init__(
        self, wire: ToolLink, probe_request: ProbeRequest, timeout_ns: int, console: Console
    ) -> None:
        self._wire: Final = wire
        self._request: Final = probe_request
        self._timeout_ns: Final = timeout_ns
        self._console: Final = console

    async def run(self) -> int:
        probe_request, span = self._request, self._request.span
        client = self._wire.client()
        head = f"{client.address}, unit {probe_request.unit}"
        note = "" if self._wire.is_serial else "  separate connection, independent of any running gateway"
        self._print(Text.assemble((head, "bold"), (note, "dim")))
        async with client:
            exchange = await self._send(client, probe_request.request)
            event = exchange.event
            if not isinstance(event, Response):
                return 0 if isinstance(event, Broadcast) else 1
            if span is None:
                return 0
            if not probe_request.is_write:
                self._show(span, event.data)
                return 0
            return await self._read_back(client, span)

    async def _read_back(self, client: OneShotClient, span: Span) -> int:
        event = (await self._send(client, span.request())).event
        if not isinstance(event, Response):
            self._print(Text("  written, but the read-back failed", style="yellow"))
            return 0
        self._show(span, event.data)
        expected, actual = self._sent_value(span), _raw(span, event.data)
        if actual != expected:
            self._print(Text("  the value read back differs from the value written", style="yellow"))
            return 1
        return 0

    def _sent_value(self, span: Span) -> Value:
        """Return the written value in the form that a read returns."""
        request = self._request.request
        if span.at.table.has_bits:
            return request[3] == 0xFF if request[0] == 5 else bool(request[6] & 1)
        return request[3:5].hex() if request[0] == 6 else request[6:].hex()

    async def _send(self, client: OneShotClient, request: bytes) -> Exchange:
        exchange = await client.request(self._request.unit, request, timeout_ns=self._timeout_ns)
        if is_json():
            emit(exchange_record(request, exchange))
            return exchange
        for line in report.request_lines(request, exchange) + report.response_lines(
            request, exchange, timeout_ns=self._timeout_ns
        ):
            self._print(line)
        return exchange

    def _show(self, span: Span, data: bytes) -> None:
        if is_json():
            for record in value_records(span, data):
                emit(record)
            return
        for table in report.values(span, data):
            self._console.print()
            self._console.print(table)

    def _print(self, line: Text) -> None:
        self._console.print(line, soft_wrap=True)


def _raw(span: Span, data: bytes) -> Value:
    return bool(data[0] & 1) if span.at.table.has_bits else data.hex()
