"""The entry for SunSpec devices in the console's "Add device"."""

from __future__ import annotations

from functools import partial
from typing import Final

from drivers.modbus.browse.browser import ModbusBrowser
from drivers.modbus.sunspec.definitions import load_definitions
from drivers.modbus.sunspec.discovery import CONTROLS, discover
from drivers.modbus.wire.pdu import Table
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.config.draft import Draft
from gateway.core.contracts.browse import Browser
from gateway.core.contracts.map_discovery import MapDiscovery


async def _read(browser: Browser, is_writable: bool) -> Draft:  # noqa: FBT001 - see `MapDiscovery.read`
    assert isinstance(browser, ModbusBrowser)
    return await discover(
        partial(browser.read, Table.HOLDING_REGISTERS),
        await BlockingCall("sunspec", load_definitions).result(),
        source="device",
        writable=CONTROLS if is_writable else (),
        size_max=browser.registers_max,
    )


SUNSPEC: Final = MapDiscovery(
    title="SunSpec device",
    about="Solar inverters, string combiners, meters and batteries: SMA, Fronius, SolarEdge, FIMER …",
    read=_read,
    writable_label="Allow commands: power limits and battery controls",
)
