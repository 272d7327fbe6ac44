"""The plug-in entry point of the Sparkplug driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class SparkplugPlugin(DriverPlugin):
    """The Sparkplug driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.sparkplug.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.sparkplug.assemble import compile_link

        return compile_link

    def probe(self) -> click.Command:
        from drivers.sparkplug.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.sparkplug.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.sparkplug.tools.simulate import simulate_site

        return simulate_site

    def browse(self) -> MakeBrowser:
        from drivers.sparkplug.browse import SparkplugBrowser

        return SparkplugBrowser

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from gateway.kit.mqtt.connection_test import TESTER

        return TESTER


PLUGIN: Final = SparkplugPlugin()
