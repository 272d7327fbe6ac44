"""The plug-in entry point of the SNMP driver. Each part is imported on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import CaseCodec, DriverPlugin

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.core.explain_steps import Explainer
    from gateway.kit.simulate.site import SiteSimulator


class SnmpPlugin(DriverPlugin):
    """The SNMP driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.snmp.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.snmp.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.snmp import dry_run

        return dry_run

    def cases(self) -> CaseCodec:
        from drivers.snmp import dry_run

        return dry_run

    def browse(self) -> MakeBrowser:
        from drivers.snmp.browse import SnmpBrowser

        return SnmpBrowser

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all links
        from drivers.snmp.connection_test import TESTER

        return TESTER

    def probe(self) -> click.Command:
        from drivers.snmp.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.snmp.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.snmp.tools.simulate import simulate_site

        return simulate_site


PLUGIN: Final = SnmpPlugin()
