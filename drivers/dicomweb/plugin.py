"""The plug-in entry point of the DICOMweb driver."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.document_transport import MakeDestination, MakeSource
from gateway.core.plugin import DriverPlugin

if TYPE_CHECKING:
    import click

    from gateway.config.kinds import DocumentModels
    from gateway.core.connection_test import Tester


class DicomWebPlugin(DriverPlugin):
    """The DICOMweb driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    def document_models(self) -> DocumentModels:
        from drivers.dicomweb.config import MODELS

        return MODELS

    def document_source(self) -> MakeSource:
        from drivers.dicomweb.server.source import DicomWebServer

        return DicomWebServer

    def document_destination(self) -> MakeDestination:
        from drivers.dicomweb.destination import StowDestination

        return StowDestination

    def probe(self) -> click.Command:
        from drivers.dicomweb.tools.commands import probe

        return probe

    def connection_tester(self, model: object) -> Tester:
        from drivers.dicomweb.connection_test import DESTINATION, SOURCE
        from gateway.config.document_models import SourceModel

        return SOURCE if isinstance(model, SourceModel) else DESTINATION


PLUGIN: Final = DicomWebPlugin()
