"""The plug-in entry point of the Siemens S7 driver. Each part is imported on demand."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.plugin import DriverPlugin, ImportFormat

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.core.explain_steps import Explainer
    from gateway.core.plugin import CaseCodec
    from gateway.kit.simulate.site import SiteSimulator


class S7Plugin(DriverPlugin):
    """The S7 driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.s7.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.s7.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.s7 import explain

        return explain

    def browse(self) -> MakeBrowser:
        from drivers.s7.browse import S7Browser

        return S7Browser

    def cases(self) -> CaseCodec:
        from drivers.s7 import cases

        return cases

    def probe(self) -> click.Command:
        from drivers.s7.tools.commands import probe

        return probe

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.s7.tools.commands import FORMATS

        return FORMATS

    def simulate(self) -> click.Command:
        from drivers.s7.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.s7.tools.simulated_site import simulate_site

        return simulate_site

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from drivers.s7.connection_test import TESTER

        return TESTER


PLUGIN: Final = S7Plugin()
