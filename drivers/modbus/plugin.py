"""The plug-in entry point of the Modbus driver. Its components are imported on demand."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin, ServedPlant

if TYPE_CHECKING:
    from gateway.core.contracts.connection_test import Tester
    from gateway.core.contracts.map_discovery import MapDiscovery
    from gateway.kit.simulate.plant import Plant


class ModbusPlugin(DriverPlugin):
    """The Modbus driver plug-in; see `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.modbus.models:MODELS")
    client = lazy_part("drivers.modbus.assemble:compile_link")
    server = lazy_part("drivers.modbus.assemble_server:compile_server")
    explain = lazy_part("drivers.modbus.explain")
    cases = lazy_part("drivers.modbus.cases")
    browse = lazy_part("drivers.modbus.browse.browser:ModbusBrowser")
    probe = lazy_part("drivers.modbus.tools.commands:probe")
    scan = lazy_part("drivers.modbus.tools.commands:scan")
    simulate = lazy_part("drivers.modbus.tools.commands:simulate")
    site_simulator = lazy_part("drivers.modbus.tools.simulated_site:simulate_site")
    import_formats = lazy_part("drivers.modbus.tools.formats:FORMATS")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.modbus.assemble:LinkParts": ("ConcurrentLink", "PolledLink"),
        "drivers.modbus.polling.driver:ModbusDriver": (
            "BusyTarget",
            "InheritingDriver",
            "NamedReader",
            "OnDemandDriver",
            "PrecheckingTarget",
            "PulsingDriver",
            "RoundingTarget",
            "ScanRepeater",
            "TagReader",
            "TakingOverDriver",
            "UsesGate",
            "ValidatingTarget",
        ),
        "drivers.modbus.assemble_server:ServerParts": ("ServerWithAmbiguousWrites",),
        "drivers.modbus.serving.server:ModbusServer": ("UsesWrittenValues",),
    }

    def map_discoveries(self) -> dict[str, MapDiscovery]:
        from drivers.modbus.sunspec.catalogue import SUNSPEC

        return {"sunspec": SUNSPEC}

    def serve_plant(self, plant: Plant, port: int) -> ServedPlant:
        from drivers.modbus.tools.plant import PlantServer

        return PlantServer(plant, port)

    def connection_tester(self, model: object) -> Tester:
        from drivers.modbus.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = ModbusPlugin()
