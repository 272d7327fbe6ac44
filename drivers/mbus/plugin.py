"""The plug-in entry point of the M-Bus driver. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.kit.driver import DriverPlugin, lazy_part


class MbusPlugin(DriverPlugin):
    """The M-Bus driver plug-in."""

    contract = 1

    models = lazy_part("drivers.mbus.models:MODELS")
    client = lazy_part("drivers.mbus.assemble:CompiledBus")
    browse = lazy_part("drivers.mbus.browse:MbusBrowser")
    connection_tester = lazy_part("drivers.mbus.connection_test:TESTER")
    probe = lazy_part("drivers.mbus.tools.commands:probe")
    scan = lazy_part("drivers.mbus.tools.commands:scan")
    simulate = lazy_part("drivers.mbus.tools.commands:simulate")
    site_simulator = lazy_part("drivers.mbus.tools.simulate:simulate_site")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.mbus.assemble:CompiledBus": ("ReportingLink", "ScanningLink", "SharedLineLink"),
        "drivers.mbus.driver:MbusDriver": ("OnDemandDriver", "TagDiscoveryDriver"),
    }


PLUGIN: Final = MbusPlugin()
