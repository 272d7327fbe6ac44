"""The plug-in entry point of the BACnet/IP driver. Each part is imported on demand."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import CaseCodec, DriverPlugin, ImportFormat

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.core.explain_steps import Explainer
    from gateway.kit.simulate.site import SiteSimulator


class BacnetPlugin(DriverPlugin):
    """The BACnet/IP driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.bacnet.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.bacnet.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.bacnet import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.bacnet import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.bacnet.browse import BacnetBrowser

        return BacnetBrowser

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from drivers.bacnet.connection_test import TESTER

        return TESTER

    def probe(self) -> click.Command:
        from drivers.bacnet.tools.commands import probe

        return probe

    def scan(self) -> click.Command:
        from drivers.bacnet.tools.commands import scan

        return scan

    def simulate(self) -> click.Command:
        from drivers.bacnet.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.bacnet.tools.simulate import simulate_site

        return simulate_site

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.bacnet.tools.importing import FORMATS

        return FORMATS


PLUGIN: Final = BacnetPlugin()
