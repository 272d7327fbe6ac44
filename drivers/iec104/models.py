"""The IEC 60870-5-104 configuration models, bundled for `gateway.config`."""

from __future__ import annotations

from typing import Final

from drivers.iec104.config import Iec104Device
from drivers.iec104.link import Iec104Link
from drivers.iec104.server_link import Iec104Exposed, Iec104Exposure, Iec104ServerLink
from drivers.iec104.tag import Iec104Tag
from gateway.config.kinds import DriverModels, ServerModels

MODELS: Final = DriverModels(
    link=Iec104Link,
    device=Iec104Device,
    tag=Iec104Tag,
    server=ServerModels(link=Iec104ServerLink, exposure=Iec104Exposure, point=Iec104Exposed),
)
