"""The RTOS driver's configuration models, bundled for `gateway.config`."""

from __future__ import annotations

from typing import Final

from drivers.rtos.config import RtosDevice, RtosLink, RtosTag
from gateway.config.kinds import DriverModels

MODELS: Final = DriverModels(link=RtosLink, device=RtosDevice, tag=RtosTag)
