"""The Modbus configuration models, bundled for `gateway.config`."""

from __future__ import annotations

from typing import Final

from drivers.modbus.config import ModbusDevice
from drivers.modbus.link import ModbusLink
from drivers.modbus.server_link import ModbusExposed, ModbusExposure, ModbusServerLink
from drivers.modbus.tag import ModbusTag
from gateway.config.kinds import DriverModels, ServerModels

MODELS: Final = DriverModels(
    link=ModbusLink,
    device=ModbusDevice,
    tag=ModbusTag,
    server=ServerModels(link=ModbusServerLink, exposure=ModbusExposure, point=ModbusExposed),
)
