"""The plug-in entry point of the memory driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from gateway.config.kinds import DriverModels


class MemoryPlugin(DriverPlugin):
    """The driver of tags without a device. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.memory.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.memory.driver import MemoryLinkPlan

        return MemoryLinkPlan


PLUGIN: Final = MemoryPlugin()
