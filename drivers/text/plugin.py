"""The plug-in entry point of the text driver. Each part is imported on demand."""

from collections.abc import Mapping
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class TextPlugin(DriverPlugin):
    """The text driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.text.models:MODELS")
    client = lazy_part("drivers.text.assemble:LinkParts")
    explain = lazy_part("drivers.text.dry_run")
    cases = lazy_part("drivers.text.dry_run")
    connection_tester = lazy_part("drivers.text.tools.probe:TESTER")
    probe = lazy_part("drivers.text.tools.commands:probe")
    simulate = lazy_part("drivers.text.tools.commands:simulate")
    site_simulator = lazy_part("drivers.text.tools.simulate:simulate_site")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.text.assemble:LinkParts": (
            "AdaptingLink",
            "KeepingLink",
            "MessageLink",
            "ReportingLink",
            "ScheduledLink",
        ),
        "drivers.text.driver:TextDriver": ("AdaptingDriver",),
    }


PLUGIN: Final = TextPlugin()
