"""Finds the meters on a bus, and writes a configuration for them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.mbus.bus import Bus, open_bus
from drivers.mbus.models import ADDRESS_MAX, MbusLink
from drivers.mbus.readout import Readout
from drivers.mbus.tools.probe import show_identity
from drivers.mbus.wire.telegram import Telegram, TelegramError
from gateway.kit import driver as kit

# Noise looks like a collision at every address, and would make the search endless.
_UNRESOLVED_MAX: Final = 10


class FoundMeter(NamedTuple):
    """A meter, with its primary address if it is alone there."""

    header: Telegram
    address: int | None


class _Search:
    """The state of one scan."""

    def __init__(self, bus: Bus) -> None:
        self.meters: Final[list[FoundMeter]] = []
        self._bus: Final = bus
        self._unresolved = 0

    async def primary(self) -> None:
        """Try each primary address."""
        for address in range(ADDRESS_MAX + 1):
            if address % 50 == 0 and address < ADDRESS_MAX:
                kit.echo(f"trying the primary addresses from {address}")
            if await self._bus.call("", address):
                try:
                    telegram = await self._bus.request("", address)
                except (kit.LinkError, TelegramError) as error:
                    _show_problem(f"address {address}: {error}")
                    continue
                # The next new meter will also have the address 0.
                is_selected = address == 0 and await self._bus.call(telegram.number, None)
                self._add(telegram, None if is_selected else address)

    async def secondary(self, ending: str = "") -> None:
        """Search the numbers with these last digits, in which the meters of one delivery differ."""
        pattern = ending.rjust(8, "F")
        if not await self._bus.call(pattern, None):
            return
        try:
            telegram = await self._bus.request(pattern, None)
            # Overlapping responses can form an intact frame of a meter that does not exist.
            if not (self._is_known(telegram) or await self._bus.call(telegram.secondary, None)):
                raise kit.LinkError("several meters respond")
        except (kit.LinkError, TelegramError) as error:
            if len(ending) == 8:
                self._give_up(f"number {pattern}: {error}")
            for digit in "0123456789ABCDE" if len(ending) < 8 else "":  # a few numbers are hexadecimal
                await self.secondary(digit + ending)
        else:
            self._add(telegram, None)

    def _give_up(self, problem: str) -> None:
        self._unresolved += 1
        if self._unresolved > _UNRESOLVED_MAX:
            raise kit.LinkError(
                "most responses are garbled: check the baud rate, and that the bus has one master"
            )
        _show_problem(problem)

    def _is_known(self, telegram: Telegram) -> bool:
        return any(meter.header.secondary == telegram.secondary for meter in self.meters)

    def _add(self, telegram: Telegram, address: int | None) -> None:
        if address is not None or not self._is_known(telegram):
            self.meters.append(FoundMeter(telegram, address))
            show_identity(Readout([telegram]), address)


def _show_problem(text: str) -> None:
    kit.emit({"kind": "problem", "text": text}, text)


async def scan_bus(link: MbusLink, clock: kit.Clock, addresses: str) -> list[FoundMeter]:
    """Print and return the meters that respond. Raises `LinkError`."""
    async with open_bus(link, clock) as bus:
        search = _Search(bus)
        if addresses != "secondary":
            await search.primary()
        if addresses != "primary":
            kit.echo("searching the secondary addresses")
            await search.secondary()
    return search.meters


def configuration_text(name: str, link: MbusLink, meters: Sequence[FoundMeter]) -> str:
    """Return a configuration that reads all records of these meters."""
    wire = f"host: {json.dumps(str(link.host))}" if link.port is None else f"port: {json.dumps(link.port)}"
    lines = [
        "# The meters that a scan found. Name and describe them, then run `gateway check`.",
        "version: 1", "gateway: {name: gw1}", "alarms: {own: true}", "",
        "links:", f"  {json.dumps(name)}: {{driver: mbus, {wire}, serial: {link.serial}}}", "",
        "devices:",
    ]  # fmt: skip
    numbers = [meter.header.number for meter in meters]
    for header, found_at in meters:
        medium = Readout([header]).medium
        device = f"{medium.lower().replace(' ', '-')}-{header.number}"
        is_shared = numbers.count(header.number) > 1
        address = header.address if is_shared else found_at  # the number would select both
        device += f"-{address}" if is_shared else ""
        lines += [
            f"  {device}:  # {header.manufacturer or 'unknown manufacturer'}",
            f"    link: {json.dumps(name)}",
        ]
        lines += [f'    number: "{header.number}"', *([] if address is None else [f"    address: {address}"])]
        lines.append('    match: "*"')
    return "\n".join(lines) + "\n"
