"""`gateway import sunspec HOST`: discovers a device, and writes its map and a site that uses it."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Container
from typing import Any

from drivers.modbus.browse.ranges import Failure, read_result
from drivers.modbus.sunspec.definitions import load_definitions
from drivers.modbus.sunspec.discovery import CONTROLS, MEASUREMENTS, discover
from drivers.modbus.tools.links import link_from_options, with_port_advice
from drivers.modbus.wire import pdu
from gateway.config.draft import Draft, DraftDevice
from gateway.config.values import NAME_EXPECTED, is_name
from gateway.core.errors import ConfigError, LinkError


def read(
    _data: bytes,
    address: str,
    *,
    unit_id: int = 1,
    device_name: str = "",
    models: str = "measurements",
    writable_models: str = "",
    modbus_transport: str | None = None,
    modbus_serial: str | None = None,
) -> Draft:
    """Read the device at a host or a serial port. Raises `ConfigError` or `LinkError`."""
    if device_name and not is_name(device_name):
        raise ConfigError(f"found {device_name!r} in --device-name, expected {NAME_EXPECTED}")
    selected = range(0xFFFF) if models == "all" else _parse_models("--models", models)
    writable = _parse_models("--writable-models", writable_models) if writable_models else ()
    is_port = address.startswith("/")
    settings: dict[str, Any] = {
        "transport": modbus_transport or ("rtu" if is_port else None),
        "port" if is_port else "host": address,
        "serial": modbus_serial,
    }
    link, definitions = link_from_options(settings), load_definitions()
    timeout_ns = link.model.timeout_ns

    async def run() -> Draft:
        async with link.client() as client:

            async def read_registers(start: int, count: int) -> bytes | Failure:
                request = pdu.read(pdu.Table.HOLDING_REGISTERS, start=start, count=count)
                return read_result(
                    (await client.request(unit_id, request, timeout_ns=timeout_ns)).event, timeout_ns
                )

            try:
                return await discover(
                    read_registers, definitions, source=address, models=selected, writable=writable
                )
            except (ConfigError, LinkError) as error:
                raise type(error)(f"{address}, unit {unit_id}: {error}") from error

    try:
        draft = asyncio.run(run())
    except LinkError as error:
        raise with_port_advice(error, link) from error
    _, template = draft.templates.popitem()
    name = device_name or template.name.removeprefix("sunspec-")
    template.name = f"sunspec-{name}"
    draft.templates[template.name] = template
    draft.links[name] = {"driver": "modbus", **{key: value for key, value in settings.items() if value}}
    draft.devices[name] = DraftDevice(name, {"link": name, "unit": unit_id, "use": template.name})
    return draft


def _parse_models(option: str, text: str) -> Container[int]:
    named = {"measurements": MEASUREMENTS, "controls": CONTROLS}
    models: set[int] = set()
    for part in map(str.strip, text.split(",")):
        if part not in named and not re.fullmatch(r"[0-9]{1,5}", part):
            expected = "measurements, controls or model numbers, separated by commas"
            raise ConfigError(f"found {part!r} in {option}, expected {expected}")
        models.update(named[part] if part in named else [int(part)])
    return models
