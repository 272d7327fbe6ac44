"""The plug-in entry point of the HTTP driver. Each part is imported on demand."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from gateway.core.contracts.connection_test import Tester


class HttpPlugin(DriverPlugin):
    """The HTTP driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.http.models:MODELS")
    client = lazy_part("drivers.http.assemble:LinkParts")
    explain = lazy_part("drivers.http.explain")
    cases = lazy_part("drivers.http.cases")
    browse = lazy_part("drivers.http.browse:HttpBrowser")
    probe = lazy_part("drivers.http.tools.commands:probe")
    simulate = lazy_part("drivers.http.tools.commands:simulate")
    site_simulator = lazy_part("drivers.http.tools.simulate:simulate_site")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.http.assemble:LinkParts": (
            "AdaptingLink",
            "CurrentValueLink",
            "IgnoringLink",
            "KeepingLink",
            "MessageLink",
            "ReportingLink",
            "ScanningLink",
            "SharedLineLink",
            "TopicLink",
        ),
        "drivers.http.poller:Poller": ("OnDemandDriver",),
        "drivers.http.webhook:Webhook": ("AdaptingDriver", "KeepsFiles", "ResumingDriver"),
    }

    def connection_tester(self, model: object) -> Tester:
        from drivers.http.connection_test import POLLING_TESTER, WEBHOOK_TESTER

        return POLLING_TESTER if getattr(model, "listen", None) is None else WEBHOOK_TESTER


PLUGIN: Final = HttpPlugin()
