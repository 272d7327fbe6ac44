"""The CAN driver's plug-in, which imports each part on demand."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin, ImportFormat


class CanPlugin(DriverPlugin):
    """The entry point of the CAN driver. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Monitor, record and replay CAN traffic."

    models = lazy_part("drivers.can.models:MODELS")
    client = lazy_part("drivers.can.assemble:compile_link")
    explain = lazy_part("drivers.can.explain")
    cases = lazy_part("drivers.can.cases")
    browse = lazy_part("drivers.can.browse:CanBrowser")
    probe = lazy_part("drivers.can.tools.commands:probe")
    simulate = lazy_part("drivers.can.tools.commands:simulate")
    site_simulator = lazy_part("drivers.can.tools.simulated_site:simulate_site")
    command = lazy_part("drivers.can.tools.commands:can")
    connection_tester = lazy_part("drivers.can.connection_test:TESTER")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.can.assemble:LinkParts": (
            "FaultReportingLink",
            "HasRemark",
            "IgnoringLink",
            "LinkWithWarnings",
            "LinkWithWriteOnlyTags",
            "OutputResolvingLink",
            "ReportingLink",
        ),
        "drivers.can.driver:CanDriver": (
            "CombiningTarget",
            "FaultReportingDriver",
            "InheritingDriver",
            "NeighbourWritingDriver",
            "OnDemandDriver",
            "RoundingTarget",
            "ValidatingTarget",
        ),
    }

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.can.tools import import_database, import_eds

        return (*import_database.FORMATS, *import_eds.FORMATS)


PLUGIN: Final = CanPlugin()
