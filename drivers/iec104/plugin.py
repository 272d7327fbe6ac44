"""The plug-in entry point of the IEC 60870-5-104 driver. Each part is imported on demand."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from gateway.core.contracts.connection_test import Tester


class Iec104Plugin(DriverPlugin):
    """The IEC 60870-5-104 driver plug-in; see `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.iec104.models:MODELS")
    client = lazy_part("drivers.iec104.assemble:compile_link")
    server = lazy_part("drivers.iec104.assemble_server:compile_server")
    explain = lazy_part("drivers.iec104.explain")
    cases = lazy_part("drivers.iec104.cases")
    browse = lazy_part("drivers.iec104.browse:Iec104Browser")
    probe = lazy_part("drivers.iec104.tools.commands:probe")
    simulate = lazy_part("drivers.iec104.tools.commands:simulate")
    site_simulator = lazy_part("drivers.iec104.tools.simulate:simulate_site")
    validate = lazy_part("drivers.iec104.validation:validate")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.iec104.assemble:LinkParts": ("LinkWithUnreadTags", "ReportingLink"),
        "drivers.iec104.polling.driver:Iec104Driver": (
            "DrainingDriver",
            "OnDemandDriver",
            "RoundingTarget",
            "SelectTarget",
            "TakingOverDriver",
            "UsesGate",
            "ValidatingTarget",
        ),
        "drivers.iec104.polling.line_driver:Iec101Driver": (
            "DrainingDriver",
            "OnDemandDriver",
            "RoundingTarget",
            "SelectTarget",
            "TakingOverDriver",
            "UsesGate",
            "ValidatingTarget",
        ),
        "drivers.iec104.assemble_server:ServerParts": (),
        "drivers.iec104.serving.server:Iec104Server": ("AdaptingServer", "ReadsDevices"),
    }

    def connection_tester(self, model: object) -> Tester:
        from drivers.iec104.connection_test import CLIENT, SERVER
        from gateway.config.models import ServerLink

        return SERVER if isinstance(model, ServerLink) else CLIENT


PLUGIN: Final = Iec104Plugin()
