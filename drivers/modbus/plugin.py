"""The plug-in entry point of the Modbus driver. Its components are imported on demand."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink, CompileServer
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import CaseCodec, DriverPlugin, ImportFormat, ServedPlant

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.core.map_discovery import MapDiscovery
    from gateway.kit.simulate.plant import Plant
    from gateway.kit.simulate.site import SiteSimulator


class ModbusPlugin(DriverPlugin):
    """The Modbus driver plug-in; see `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.modbus.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.modbus.assemble import compile_link

        return compile_link

    def server(self) -> CompileServer:
        from drivers.modbus.assemble_server import compile_server

        return compile_server

    def explain(self) -> Explainer:
        from drivers.modbus import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.modbus import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.modbus.browse.browser import ModbusBrowser

        return ModbusBrowser

    def map_discoveries(self) -> dict[str, MapDiscovery]:
        from drivers.modbus.sunspec.catalogue import SUNSPEC

        return {"sunspec": SUNSPEC}

    def probe(self) -> click.Command:
        from drivers.modbus.tools.commands import probe

        return probe

    def scan(self) -> click.Command:
        from drivers.modbus.tools.commands import scan

        return scan

    def simulate(self) -> click.Command:
        from drivers.modbus.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.modbus.tools.simulated_site import simulate_site

        return simulate_site

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.modbus.tools.formats import FORMATS

        return FORMATS

    def serve_plant(self, plant: Plant, port: int) -> ServedPlant:
        from drivers.modbus.tools.plant import PlantServer

        return PlantServer(plant, port)

    def connection_tester(self, model: object) -> Tester:
        from drivers.modbus.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = ModbusPlugin()
