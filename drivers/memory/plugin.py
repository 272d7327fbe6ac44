"""The plug-in entry point of the memory driver. Each part is imported on demand."""

from typing import Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class MemoryPlugin(DriverPlugin):
    """The driver of tags without a device. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.memory.models:MODELS")
    client = lazy_part("drivers.memory.driver:MemoryLinkPlan")


PLUGIN: Final = MemoryPlugin()
