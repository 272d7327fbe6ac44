"""The plug-in entry point of the DICOM driver."""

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


class DicomPlugin(DriverPlugin):
    """The DICOM driver plug-in. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Fetch studies and show DICOM conformance."
    secret_files = (("dicom/pseudonyms.key*", "is a secret key"),)
    document_types = ("dicom",)

    def document(self, kind: str) -> DocumentKind:  # noqa: ARG002 - only one kind
        from drivers.dicom.documents import KIND

        return KIND

    def document_models(self) -> DocumentModels:
        from drivers.dicom.config import MODELS

        return MODELS

    def document_source(self) -> MakeSource:
        from drivers.dicom.receiver import DicomReceiver

        return DicomReceiver

    def document_destination(self) -> MakeDestination:
        from drivers.dicom.destinations import make_destination

        return make_destination

    def probe(self) -> click.Command:
        from drivers.dicom.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.dicom.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.dicom.tools.simulated_site import simulate_site

        return simulate_site

    def command(self) -> click.Command:
        from drivers.dicom.tools.commands import dicom

        return dicom

    def validate(self) -> Validate:
        from drivers.dicom.validation import validate

        return validate

    def recognises(self, start: bytes) -> bool:
        """Return whether the data starts like a DICOM file (PS3.10, 7.1)."""
        return start[128:132] == b"DICM"

    def connection_tester(self, model: object) -> Tester:
        from drivers.dicom.connection_test import DESTINATION, SOURCE
        from gateway.config.document_models import SourceModel

        return SOURCE if isinstance(model, SourceModel) else DESTINATION


PLUGIN: Final = DicomPlugin()
