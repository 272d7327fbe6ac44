"""Prints the records of one meter."""

from __future__ import annotations

from drivers.mbus.bus import open_bus
from drivers.mbus.models import MbusLink
from drivers.mbus.readout import Readout
from drivers.mbus.wire.codes import kind_and_unit
from gateway.kit import driver as kit
from gateway.kit.driver import quality


def show_identity(readout: Readout, address: int | None) -> None:
    """Print a meter's number, kind and addresses."""
    header = readout.header
    kind = f"{header.manufacturer} {readout.medium}".strip()
    kit.emit(
        {
            "kind": "meter", "number": header.number, "manufacturer": header.manufacturer,
            "medium": readout.medium, "address": address, "secondary_address": header.secondary,
        },
        f"meter {header.number}: {kind}, secondary address {header.secondary}"
        + ("" if address is None else f", primary address {address}"),
    )  # fmt: skip


async def show_meter(link: MbusLink, number: str, address: int | None) -> None:
    """Read and print a meter. Raises `GatewayError`."""
    async with open_bus(link, kit.SystemClock()) as bus:
        readout = await bus.read_meter(number, address)
    show_identity(readout, readout.header.address)
    width = max(map(len, readout.records))
    for name in readout.records:
        _, value, value_quality, reason = readout.value(name)
        unit, state = kind_and_unit(name)[1], quality.describe(value_quality)
        text = f"{'-' if value is None else value!s} {unit}".rstrip() + (reason and f"  # {state}: {reason}")
        kit.emit(
            {"kind": "record", "at": name, "value": value, "unit": unit, "quality": state, "reason": reason},
            f"  {name:<{width}}  {text}",
        )
    for problem in filter(None, (readout.warning, readout.gap)):
        kit.emit({"kind": "problem", "text": problem}, problem)
