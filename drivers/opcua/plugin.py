"""The plug-in entry point of the OPC UA driver. Each part is imported on first use."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from pathlib import Path

    from gateway.config.site import LinkSpec
    from gateway.core.contracts.connection_test import Tester
    from gateway.core.contracts.trust import TrustStore


class OpcUaPlugin(DriverPlugin):
    """The OPC UA driver plug-in. See `gateway.core.plugin` for the contract."""

    contract = 1
    command_summary = "Manage OPC UA server and client certificates."
    secret_files = (("opcua/*/key.pem", "holds a private key"),)

    models = lazy_part("drivers.opcua.models:MODELS")
    client = lazy_part("drivers.opcua.client.assemble:compile_link")
    server = lazy_part("drivers.opcua.assemble_server:compile_server")
    browse = lazy_part("drivers.opcua.client.browse:OpcUaBrowser")
    probe = lazy_part("drivers.opcua.tools.commands:probe")
    simulate = lazy_part("drivers.opcua.tools.commands:simulate")
    site_simulator = lazy_part("drivers.opcua.tools.simulate:simulate_site")
    command = lazy_part("drivers.opcua.tools.commands:opcua")
    explain = lazy_part("drivers.opcua.client.explain")
    cases = lazy_part("drivers.opcua.client.cases")
    import_formats = lazy_part("drivers.opcua.tools.import_nodes:FORMATS")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.opcua.client.assemble:LinkParts": (
            "CurrentValueLink",
            "FaultReportingLink",
            "LinkWithWarnings",
            "MemberResolvingLink",
            "OutputFollowingLink",
            "OutputResolvingLink",
            "ReportingLink",
            "SourceFilteringLink",
        ),
        "drivers.opcua.client.driver:OpcUaClient": (
            "BatchingTarget",
            "BusyTarget",
            "DrainingDriver",
            "FaultReportingDriver",
            "HandingOverDriver",
            "InheritingDriver",
            "KeepsFiles",
            "NamedReader",
            "OnDemandDriver",
            "PrecheckingTarget",
            "PulsingDriver",
            "ReadsHistory",
            "RelocatingDriver",
            "RoundingTarget",
            "TagDiscoveryDriver",
            "TagReader",
            "ValidatingTarget",
        ),
        "drivers.opcua.assemble_server:ServerParts": ("FaultReportingLink",),
        "drivers.opcua.server:OpcUaServer": (
            "AdaptingServer",
            "AlarmServer",
            "FaultReportingDriver",
            "KeepsFiles",
            "LogsEvents",
            "ReadsHistory",
            "UsesGate",
            "UsesWrittenValues",
        ),
    }

    def trust_store(self, link: LinkSpec, config_dir: Path, state: Path) -> TrustStore:
        from drivers.opcua.security.trust_store import FolderTrustStore

        return FolderTrustStore(link, config_dir, state)

    def connection_tester(self, model: object) -> Tester:
        from drivers.opcua.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = OpcUaPlugin()
