"""The configuration models of the OPC UA driver, bundled for `gateway.config`."""

from __future__ import annotations

from typing import Final

from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from drivers.opcua.server_link import OpcUaExposed, OpcUaExposure, OpcUaServerLink
from gateway.config.kinds import DriverModels, ServerModels

MODELS: Final = DriverModels(
    link=OpcUaLink,
    device=OpcUaDevice,
    tag=OpcUaTag,
    server=ServerModels(link=OpcUaServerLink, exposure=OpcUaExposure, point=OpcUaExposed),
)
