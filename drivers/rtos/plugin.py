"""The plug-in entry point of the RTOS driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class RtosPlugin(DriverPlugin):
    """The RTOS driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.rtos.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.rtos.assemble import compile_link

        return compile_link

    def probe(self) -> click.Command:
        from drivers.rtos.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.rtos.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.rtos.tools.simulated_site import simulate_site

        return simulate_site

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from drivers.rtos.connection_test import TESTER

        return TESTER


PLUGIN: Final = RtosPlugin()
