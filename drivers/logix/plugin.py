"""The plug-in entry point of the Logix driver. Each part is imported on demand."""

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


class LogixPlugin(DriverPlugin):
    """The Logix driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.logix.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.logix.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.logix import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.logix import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.logix.browse import LogixBrowser

        return LogixBrowser

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from drivers.logix.connection_test import TESTER

        return TESTER

    def probe(self) -> click.Command:
        from drivers.logix.tools.commands import probe

        return probe

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.logix.tools.commands import IMPORT_FORMATS

        return IMPORT_FORMATS

    def simulate(self) -> click.Command:
        from drivers.logix.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.logix.tools.simulate import simulate_site

        return simulate_site


PLUGIN: Final = LogixPlugin()
