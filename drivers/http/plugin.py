"""The plug-in entry point of the HTTP driver. Each part is imported on demand."""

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


class HttpPlugin(DriverPlugin):
    """The HTTP driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def models(self) -> DriverModels:
        from drivers.http.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.http.assemble import LinkParts

        return LinkParts

    def explain(self) -> Explainer:
        from drivers.http import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.http import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.http.browse import HttpBrowser

        return HttpBrowser

    def connection_tester(self, model: object) -> Tester:
        from drivers.http.connection_test import POLLING_TESTER, WEBHOOK_TESTER

        return POLLING_TESTER if getattr(model, "listen", None) is None else WEBHOOK_TESTER

    def probe(self) -> click.Command:
        from drivers.http.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.http.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.http.tools.simulate import simulate_site

        return simulate_site


PLUGIN: Final = HttpPlugin()
