"""HL7 version 2 plug-in: sends and receives messages over MLLP or HTTP, and parses them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.document_transport import MakeDestination, MakeSource
from gateway.core.documents.document import DocumentKind
from gateway.core.plugin import DriverPlugin
from gateway.core.validation import Validate

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DocumentModels
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator


class Hl7Plugin(DriverPlugin):
    """The HL7 driver's plug-in. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Check HL7 messages for missing segments."
    document_types = ("hl7v2",)

    def document(self, kind: str) -> DocumentKind:  # noqa: ARG002 - there is only one kind
        from drivers.hl7.documents import KIND

        return KIND

    def document_models(self) -> DocumentModels:
        from drivers.hl7.config import MODELS

        return MODELS

    def document_source(self) -> MakeSource:
        from drivers.hl7.receiver import Hl7Receiver

        return Hl7Receiver

    def document_destination(self) -> MakeDestination:
        from drivers.hl7.destination import Hl7Destination

        return Hl7Destination

    def probe(self) -> click.Command:
        from drivers.hl7.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.hl7.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.hl7.tools.simulated_site import simulate_site

        return simulate_site

    def command(self) -> click.Command:
        from drivers.hl7.tools.commands import hl7

        return hl7

    def validate(self) -> Validate:
        from drivers.hl7.validation import validate

        return validate

    def recognises(self, start: bytes) -> bool:
        """Return whether these first bytes look like an HL7 v2 message or batch."""
        text = start.removeprefix(b"\xef\xbb\xbf").lstrip(b"\x0b\r\n ")
        return text[:3] in {b"MSH", b"FHS", b"BHS"} and not text[3:4].isalnum()

    def connection_tester(self, model: object) -> Tester:
        from drivers.hl7.connection_test import DESTINATION, SOURCE
        from gateway.config.document_models import SourceModel

        return SOURCE if isinstance(model, SourceModel) else DESTINATION


PLUGIN: Final = Hl7Plugin()
