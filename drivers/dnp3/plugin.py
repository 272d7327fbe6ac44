"""The plug-in entry point of the DNP3 driver. Each part is imported on first use."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink, CompileServer
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import DriverPlugin
from gateway.core.validation import Validate

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class Dnp3Plugin(DriverPlugin):
    """The DNP3 driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.dnp3.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.dnp3.assemble import compile_link

        return compile_link

    def server(self) -> CompileServer:
        from drivers.dnp3.assemble_server import compile_server

        return compile_server

    def explain(self) -> Explainer:
        from drivers.dnp3 import explain

        return explain

    def browse(self) -> MakeBrowser:
        from drivers.dnp3.browse import Dnp3Browser

        return Dnp3Browser

    def probe(self) -> click.Command:
        from drivers.dnp3.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.dnp3.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.dnp3.tools.simulate import simulate_site

        return simulate_site

    def validate(self) -> Validate:
        from drivers.dnp3.validation import validate

        return validate

    def connection_tester(self, model: object) -> Tester:
        from drivers.dnp3.connection_test import tester_of

        return tester_of(model)


PLUGIN: Final = Dnp3Plugin()
