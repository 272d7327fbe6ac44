"""The plug-in entry point of the Siemens S7 driver. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class S7Plugin(DriverPlugin):
    """The S7 driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.s7.models:MODELS")
    client = lazy_part("drivers.s7.assemble:LinkParts")
    explain = lazy_part("drivers.s7.explain")
    browse = lazy_part("drivers.s7.browse:S7Browser")
    cases = lazy_part("drivers.s7.cases")
    probe = lazy_part("drivers.s7.tools.commands:probe")
    import_formats = lazy_part("drivers.s7.tools.commands:FORMATS")
    simulate = lazy_part("drivers.s7.tools.commands:simulate")
    site_simulator = lazy_part("drivers.s7.tools.simulate:simulate_site")
    connection_tester = lazy_part("drivers.s7.connection_test:TESTER")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.s7.assemble:LinkParts": ("ReportingLink", "ScanningLink", "SharedLineLink"),
        "drivers.s7.driver:S7Driver": (
            "AddressCheckingDriver",
            "BatchingTarget",
            "BusyTarget",
            "NamedReader",
            "OnDemandDriver",
            "PrecheckingTarget",
            "PulsingDriver",
            "ResumingDriver",
            "RoundingTarget",
            "ScanRepeater",
            "TagReader",
            "ValidatingTarget",
        ),
    }


PLUGIN: Final = S7Plugin()
