"""The plug-in entry point of the Mitsubishi driver. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.kit.driver import DriverPlugin, lazy_part


class SlmpPlugin(DriverPlugin):
    """The Mitsubishi driver plug-in."""

    contract = 1

    models = lazy_part("drivers.slmp.models:MODELS")
    client = lazy_part("drivers.slmp.assemble:LinkPlan")
    cases = lazy_part("drivers.slmp.cases")
    explain = lazy_part("drivers.slmp.explain")
    probe = lazy_part("drivers.slmp.tools.commands:probe")
    simulate = lazy_part("drivers.slmp.tools.commands:simulate")
    import_formats = lazy_part("drivers.slmp.tools.commands:FORMATS")
    site_simulator = lazy_part("drivers.slmp.tools.simulate:simulate_site")
    connection_tester = lazy_part("drivers.slmp.connection_test:TESTER")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.slmp.assemble:LinkPlan": ("ReportingLink", "ScanningLink", "SharedLineLink"),
        "drivers.slmp.driver:SlmpDriver": (
            "BusyTarget",
            "NamedReader",
            "OnDemandDriver",
            "PrecheckingTarget",
            "PulsingDriver",
            "RoundingTarget",
            "ScanRepeater",
            "TagReader",
            "ValidatingTarget",
        ),
    }


PLUGIN: Final = SlmpPlugin()
