"""The plug-in entry point of the IEC 60870-5-104 driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink, CompileServer
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import CaseCodec, DriverPlugin
from gateway.core.validation import Validate

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class Iec104Plugin(DriverPlugin):
    """The IEC 60870-5-104 driver plug-in; see `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.iec104.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.iec104.assemble import compile_link

        return compile_link

    def server(self) -> CompileServer:
        from drivers.iec104.assemble_server import compile_server

        return compile_server

    def explain(self) -> Explainer:
        from drivers.iec104 import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.iec104 import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.iec104.browse import Iec104Browser

        return Iec104Browser

    def probe(self) -> click.Command:
        from drivers.iec104.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.iec104.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.iec104.tools.simulate import simulate_site

        return simulate_site

    def validate(self) -> Validate:
        from drivers.iec104.validation import validate

        return validate

    def connection_tester(self, model: object) -> Tester:
        from drivers.iec104.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = Iec104Plugin()
