"""The plug-in entry point of the Logix driver. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class LogixPlugin(DriverPlugin):
    """The Logix driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.logix.models:MODELS")
    client = lazy_part("drivers.logix.assemble:LinkParts")
    explain = lazy_part("drivers.logix.explain")
    cases = lazy_part("drivers.logix.cases")
    browse = lazy_part("drivers.logix.browse:LogixBrowser")
    connection_tester = lazy_part("drivers.logix.connection_test:TESTER")
    probe = lazy_part("drivers.logix.tools.commands:probe")
    import_formats = lazy_part("drivers.logix.tools.commands:IMPORT_FORMATS")
    simulate = lazy_part("drivers.logix.tools.commands:simulate")
    site_simulator = lazy_part("drivers.logix.tools.simulate:simulate_site")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.logix.assemble:LinkParts": ("ReportingLink", "ScanningLink", "SharedLineLink"),
        "drivers.logix.driver:LogixDriver": (
            "BatchingTarget",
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


PLUGIN: Final = LogixPlugin()
