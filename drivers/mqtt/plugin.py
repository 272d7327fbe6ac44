"""The plug-in entry point of the MQTT driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import CaseCodec, DriverPlugin

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class MqttPlugin(DriverPlugin):
    """The MQTT driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.mqtt.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.mqtt.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.mqtt import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.mqtt import cases

        return cases

    def probe(self) -> click.Command:
        from drivers.mqtt.tools.probe import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.mqtt.tools.simulate import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.mqtt.tools.simulated_site import simulate_site

        return simulate_site

    def browse(self) -> MakeBrowser:
        from drivers.mqtt.browse import make_browser

        return make_browser

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all links
        from gateway.kit.mqtt.connection_test import TESTER

        return TESTER


PLUGIN: Final = MqttPlugin()
