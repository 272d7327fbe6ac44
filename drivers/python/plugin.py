"""The plug-in entry point of the driver for plug-in files. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class PythonPlugin(DriverPlugin):
    """The driver for plug-in files. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.python.models:MODELS")
    client = lazy_part("drivers.python.link_plan:LinkPlan")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.python.link_plan:LinkPlan": ("FaultReportingLink", "LinkWithWarnings", "ReportingLink"),
        "drivers.python.driver:PythonDriver": (
            "FaultReportingDriver",
            "OnDemandDriver",
            "TagReader",
            "ValidatingTarget",
        ),
    }


PLUGIN: Final = PythonPlugin()
