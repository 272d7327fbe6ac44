"""The console's test of a Modbus link: open it, and send one read request to each device."""

from __future__ import annotations

import asyncio
from typing import Final

from drivers.modbus.address import Address
from drivers.modbus.config import ModbusDevice
from drivers.modbus.link import SERIAL, SERIAL_FRAMING, ModbusLink
from drivers.modbus.one_shot_client import OneShotClient
from drivers.modbus.planner import Block
from drivers.modbus.polling.guards import Expectation
from drivers.modbus.polling.rejections import describe_read_rejection
from drivers.modbus.polling.scan_parts import ScanCompiler, device_model
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Event, ExceptionResponse, Mismatched, Response, TimedOut
from drivers.modbus.wire.line import BROADCAST
from gateway.aio.connection_steps import client_tls, describe_opened, step_listen, step_open_port
from gateway.aio.transport.serial import SerialOpener
from gateway.config.site import DeviceSpec
from gateway.config.values import duration_text
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester
from gateway.core.errors import Problem

_NO_SUCH_UNIT: Final = frozenset(
    {pdu.ExceptionCode.GATEWAY_PATH_UNAVAILABLE, pdu.ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND}
)
_NO_FUNCTION_3: Final = (pdu.Table.HOLDING_REGISTERS, pdu.ExceptionCode.ILLEGAL_FUNCTION)
_NO_SUCH_REGISTER: Final = frozenset(
    {
        pdu.ExceptionCode.ILLEGAL_FUNCTION,
        pdu.ExceptionCode.ILLEGAL_DATA_ADDRESS,
        pdu.ExceptionCode.ILLEGAL_DATA_VALUE,
    }
)


async def _test_client(test: ConnectionTest) -> None:
    link: ModbusLink = test.model
    steps, medium = test.steps, "serial" if link.transport in SERIAL else link.transport
    steps.begin("Open" if medium == "serial" else "Connect")
    async with OneShotClient(link, clock=test.clock, tls=client_tls(link)) as client:
        steps.passed(describe_opened(client.address, medium))
        if not test.devices:
            steps.begin("Modbus response")
            steps.skipped("the link has no device yet, so there is no unit to query")
        for device in test.devices:
            steps.begin(f"Device {device.name}")
            await _test_device(test, client, device)


async def _test_device(test: ConnectionTest, client: OneShotClient, device: DeviceSpec) -> None:
    link, model, steps = test.model, device_model(device), test.steps
    if link.transport in SERIAL_FRAMING and model.unit == BROADCAST:
        steps.skipped("unit 0 is the broadcast address, to which no device responds")
        return
    block, first_value = _first_block(test, device)
    table, start, count = (
        (pdu.Table.HOLDING_REGISTERS, _first_allowed(model), 1)
        if block is None
        else (block.table, block.start, block.count)
    )
    if start >= pdu.ADDRESS_COUNT:
        steps.skipped("the device has no tags, and `forbid` covers all holding registers")
        return
    timeout_ns = min(link.timeout_ns, round(2 * WAIT_S * 1e9))
    exchange = await client.request(
        model.unit, pdu.read(table, start=start, count=count), timeout_ns=timeout_ns
    )
    if (
        first_value
        and isinstance(exchange.event, ExceptionResponse)
        and exchange.event.code in _NO_SUCH_REGISTER
    ):
        start, count = first_value  # the device may reject only the gaps, which a scan learns to avoid
        await asyncio.sleep(link.gap_ns / 1e9)
        exchange = await client.request(
            model.unit, pdu.read(table, start=start, count=count), timeout_ns=timeout_ns
        )
    what = f"{Address(table, start)}" + (f"-{start + count - 1}" if count > 1 else "")
    event, unit = exchange.event, f"unit {model.unit}"
    if isinstance(event, Response) and (mismatch := await _mismatch(test, client, device, timeout_ns)):
        steps.failed(f"{unit} responds, but {mismatch}")
    elif isinstance(event, Response):
        steps.passed(f"{unit} returned {what} in {exchange.took_ns / 1e6:.0f} ms")
    elif not isinstance(event, ExceptionResponse):
        steps.failed(
            _describe_silence(event, client, link, unit, timeout_ns, has_data=bool(exchange.received))
        )
    elif event.code in _NO_SUCH_UNIT:
        steps.failed(f"{unit} was not reached: {pdu.describe_exception(event.code)}; check the unit id")
    elif model.scratch is not None and (table, event.code) == _NO_FUNCTION_3:
        steps.passed(f"{unit} responds, but rejects function 3; a test never sends function 23, which writes")
    elif block is None and event.code in _NO_SUCH_REGISTER:  # the address was only a guess
        steps.passed(
            f"{unit} responds, although it rejects a trial read of {what} with exception {event.code}"
        )
    else:
        steps.failed(f"{unit} rejected the read of {what}: {describe_read_rejection(event.code, table)}")


async def _mismatch(test: ConnectionTest, client: OneShotClient, device: DeviceSpec, timeout_ns: int) -> str:
    """Describe the first entry of `expect` that the device fails, without quoting it, or return ""."""
    for scan in ScanCompiler(test.model, test.site.scans).compile(device, []):
        for guard in scan.guards:
            if not isinstance(guard, Expectation):
                continue
            if guard.obstacle:
                return guard.mismatch(b"")
            request = pdu.read(guard.span.table, start=guard.span.start, count=guard.span.count)
            event = (await client.request(device_model(device).unit, request, timeout_ns=timeout_ns)).event
            if not isinstance(event, Response):
                return f"{guard.span} cannot be read to check that the map fits it ({guard.words.name})"
            if guard.mismatch(event.data):
                return f"the map does not fit it ({guard.words.name}): {guard.span} has other contents"
    return ""


def _first_block(test: ConnectionTest, device: DeviceSpec) -> tuple[Block | None, tuple[int, int] | None]:
    """Return the first request that the device's scans would send, or None if it has no tags.

    If it includes addresses that no tag has, also return the start and size of its first value.
    """
    problems: list[Problem] = []  # reported when the form is saved
    for scan in ScanCompiler(test.model, test.site.scans).compile(device, problems):
        for block in scan.plan.blocks:
            fields = (scan.block_fields[column] for column in block.columns)
            spans = [(field.first, field.extent) for field in fields]
            used = {address for start, count in spans for address in range(start, start + count)}
            return block, min(spans) if len(used) < block.count else None
    return None, None


def _first_allowed(device: ModbusDevice) -> int:
    """Return the lowest holding register that `forbid` does not cover."""
    address = 0
    for span in sorted(device.forbid):
        if span.table is pdu.Table.HOLDING_REGISTERS and span.first <= address <= span.last:
            address = span.last + 1
    return address


def _describe_silence(
    event: Event, client: OneShotClient, link: ModbusLink, unit: str, timeout_ns: int, *, has_data: bool
) -> str:
    """Describe a request without a usable response. The received bytes are not quoted."""
    line = ", the wiring and `serial`" if link.transport in SERIAL else " and `transport`"
    if isinstance(event, Mismatched):
        if event.has_wrong_id:
            return "the response has a wrong transaction identifier: set ignore_transaction_id: true"
        if not event.is_misshapen:
            return f"the response to {unit} came from {event.found.partition(',')[0]}: check the unit id"
        return f"the response of {unit} has a wrong function code or length"
    if has_data:
        return f"received data that is no valid response of {unit}: check the port{line}"
    if isinstance(event, TimedOut):
        return f"timeout: {unit} did not respond within {duration_text(timeout_ns)}: check the unit id{line}"
    return f"{client.address}: {client.lost_reason}, before {unit} responded"


async def _test_server(test: ConnectionTest) -> None:
    link = test.model
    if link.port is not None:
        await step_open_port(test, SerialOpener(link.port, link.serial, clock=test.clock))
    else:
        await step_listen(test, link.listen, link.transport)


CLIENT: Final = Tester(run=_test_client, peer_keys=("transport", "host", "ca", "cert", "server_name"))
SERVER: Final = Tester(run=_test_server, sends_secrets=False)
