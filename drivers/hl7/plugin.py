"""HL7 version 2 plug-in: sends and receives messages over MLLP or HTTP, and parses them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    from gateway.core.contracts.connection_test import Tester


class Hl7Plugin(DriverPlugin):
    """The HL7 driver's plug-in. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Check HL7 messages for missing segments."
    document_types = ("hl7v2",)

    document = lazy_part("drivers.hl7.documents:KIND")
    document_models = lazy_part("drivers.hl7.config:MODELS")
    document_source = lazy_part("drivers.hl7.receiver:Hl7Receiver")
    document_destination = lazy_part("drivers.hl7.destination:create_destination")
    probe = lazy_part("drivers.hl7.tools.commands:probe")
    simulate = lazy_part("drivers.hl7.tools.commands:simulate")
    site_simulator = lazy_part("drivers.hl7.tools.simulated_site:simulate_site")
    command = lazy_part("drivers.hl7.tools.commands:hl7")
    validate = lazy_part("drivers.hl7.validation:validate")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.hl7.documents:Hl7Documents": (
            "AdmissionKind",
            "AttachingKind",
            "BodyKind",
            "ConvertingKind",
            "EditableKind",
            "EscapingKind",
            "ListingKind",
            "MergingKind",
            "NodeKind",
            "OrderKind",
            "OutlinedKind",
            "PatientChangeKind",
            "ReadableKind",
            "RepeatingKind",
            "SegmentListingKind",
            "SegmentedKind",
            "SparseKind",
            "StreamingKind",
            "SubjectKind",
            "TimeFormatKind",
            "WildcardKind",
            "ZonedKind",
        ),
        "drivers.hl7.receiver:Hl7Receiver": ("ConnectingSource", "CountingTransport", "RejectingSource"),
        "drivers.hl7.destination:Hl7Destination": ("AcknowledgedAtSource", "CountingTransport"),
        "drivers.hl7.destination:ListeningHl7Destination": (
            "AcknowledgedAtSource",
            "CountingTransport",
            "ListeningDestination",
        ),
    }

    def recognises(self, start: bytes) -> bool:
        """Return whether these first bytes look like an HL7 v2 message or batch."""
        text = start.removeprefix(b"\xef\xbb\xbf").lstrip(b"\x0b\r\n ")
        return text[:3] in {b"MSH", b"FHS", b"BHS"} and not text[3:4].isalnum()

    def connection_tester(self, model: object) -> Tester:
        from drivers.hl7.config import Hl7Source
        from drivers.hl7.connection_test import CONNECTING_SOURCE, DESTINATION, SOURCE

        if isinstance(model, Hl7Source):
            return SOURCE if model.host is None else CONNECTING_SOURCE
        return DESTINATION


PLUGIN: Final = Hl7Plugin()
