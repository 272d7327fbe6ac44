"""The plug-in entry point of the OPC UA driver. Each part is imported on first use."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.driver import CompileLink, CompileServer
from gateway.core.explain_steps import Explainer
from gateway.core.plugin import CaseCodec, DriverPlugin, ImportFormat

if TYPE_CHECKING:
    from pathlib import Path

    import click

    from gateway.config.kinds import DriverModels
    from gateway.config.site import LinkSpec
    from gateway.core.browse import MakeBrowser
    from gateway.core.connection_test import Tester
    from gateway.core.trust import TrustStore
    from gateway.kit.simulate.site import SiteSimulator


class OpcUaPlugin(DriverPlugin):
    """The OPC UA driver plug-in. See `gateway.core.plugin` for the contract."""

    contract = 1
    command_summary = "Manage OPC UA server and client certificates."
    secret_files = (("opcua/*/key.pem", "holds a private key"),)

    def models(self) -> DriverModels:
        from drivers.opcua.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from drivers.opcua.client.assemble import compile_link

        return compile_link

    def server(self) -> CompileServer:
        from drivers.opcua.assemble_server import compile_server

        return compile_server

    def browse(self) -> MakeBrowser:
        from drivers.opcua.client.browse import OpcUaBrowser

        return OpcUaBrowser

    def trust_store(self, link: LinkSpec, config_dir: Path, state: Path) -> TrustStore:
        from drivers.opcua.security.trust_store import FolderTrustStore

        return FolderTrustStore(link, config_dir, state)

    def probe(self) -> click.Command:
        from drivers.opcua.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.opcua.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.opcua.tools.simulate import simulate_site

        return simulate_site

    def command(self) -> click.Command:
        from drivers.opcua.tools.commands import opcua

        return opcua

    def explain(self) -> Explainer:
        from drivers.opcua.client import explain

        return explain

    def cases(self) -> CaseCodec:
        from drivers.opcua.client import cases

        return cases

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.opcua.tools.import_nodes import FORMATS

        return FORMATS

    def connection_tester(self, model: object) -> Tester:
        from drivers.opcua.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = OpcUaPlugin()
