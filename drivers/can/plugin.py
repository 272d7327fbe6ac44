"""The CAN driver's plug-in, which imports each part on demand."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import CaseCodec, DriverPlugin, ImportFormat

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DriverModels
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class CanPlugin(DriverPlugin):
    """The entry point of the CAN driver. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Monitor, record and replay CAN traffic."

    def models(self) -> DriverModels:
        from drivers.can.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.can.assemble import compile_link

        return compile_link

    def explain(self) -> Explainer:
        from drivers.can import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.can import cases

        return cases

    def browse(self) -> MakeBrowser:
        from drivers.can.browse import CanBrowser

        return CanBrowser

    def probe(self) -> click.Command:
        from drivers.can.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.can.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.can.tools.simulated_site import simulate_site

        return simulate_site

    def command(self) -> click.Command:
        from drivers.can.tools.commands import can

        return can

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.can.tools import import_database, import_eds

        return (*import_database.FORMATS, *import_eds.FORMATS)

    def connection_tester(self, model: object) -> Tester:  # noqa: ARG002 - the same for all
        from drivers.can.connection_test import TESTER

        return TESTER


PLUGIN: Final = CanPlugin()
