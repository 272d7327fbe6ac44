"""The plug-in entry point of the DNP3 driver. Each part is imported on first use."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from gateway.core.contracts.connection_test import Tester


class Dnp3Plugin(DriverPlugin):
    """The DNP3 driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.dnp3.models:MODELS")
    client = lazy_part("drivers.dnp3.assemble:compile_link")
    server = lazy_part("drivers.dnp3.assemble_server:compile_server")
    explain = lazy_part("drivers.dnp3.explain")
    browse = lazy_part("drivers.dnp3.browse:Dnp3Browser")
    probe = lazy_part("drivers.dnp3.tools.commands:probe")
    simulate = lazy_part("drivers.dnp3.tools.commands:simulate")
    site_simulator = lazy_part("drivers.dnp3.tools.simulate:simulate_site")
    validate = lazy_part("drivers.dnp3.validation:validate")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.dnp3.assemble:LinkParts": ("ReportingLink",),
        "drivers.dnp3.polling.driver:Dnp3Driver": (
            "OnDemandDriver",
            "ResumingDriver",
            "RoundingTarget",
            "SelectTarget",
            "TagReader",
            "TakingOverDriver",
            "UsesGate",
            "ValidatingTarget",
        ),
        "drivers.dnp3.assemble_server:ServerParts": (),
        "drivers.dnp3.serving.server:Dnp3Server": ("AdaptingServer", "LogsEvents", "ReadsDevices"),
    }

    def connection_tester(self, model: object) -> Tester:
        from drivers.dnp3.connection_test import tester_of

        return tester_of(model)


PLUGIN: Final = Dnp3Plugin()
