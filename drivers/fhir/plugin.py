"""FHIR R4 plug-in: reads, writes and validates resources, sends them to servers, and serves them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.document_transport import MakeDestination, MakeSource
from gateway.core.documents.document import DocumentKind
from gateway.core.plugin import DriverPlugin
from gateway.core.validation import CustomValidator, Validate

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    import click

    from gateway.config.kinds import DocumentModels
    from gateway.core.connection_test import Tester
    from gateway.kit.simulate.site import SiteSimulator

_NAMESPACE: Final = b"http://hl7.org/fhir"  # XML namespace of resources


class FhirPlugin(DriverPlugin):
    """The FHIR driver's plug-in. See `gateway.core.plugin`."""

    contract = 1
    command_summary = "Show FHIR rejections and the audit log."
    document_types = ("fhir",)

    def document(self, kind: str) -> DocumentKind:  # noqa: ARG002 - there is only one kind
        from drivers.fhir.documents import KIND

        return KIND

    def document_models(self) -> DocumentModels:
        from drivers.fhir.config import MODELS

        return MODELS

    def document_source(self) -> MakeSource:
        from drivers.fhir.server.source import FhirServer

        return FhirServer

    def document_destination(self) -> MakeDestination:
        from drivers.fhir.rest.destinations import make_destination

        return make_destination

    def probe(self) -> click.Command:
        from drivers.fhir.tools.commands import probe

        return probe

    def simulate(self) -> click.Command:
        from drivers.fhir.tools.commands import simulate

        return simulate

    def site_simulator(self) -> SiteSimulator:
        from drivers.fhir.tools.simulated_site import simulate_site

        return simulate_site

    def command(self) -> click.Command:
        from drivers.fhir.tools.commands import fhir

        return fhir

    def validate(self) -> Validate:
        from drivers.fhir.validation import validate

        return validate

    def validate_by(self, packages: Sequence[Path], profiles: Sequence[str]) -> CustomValidator:
        from drivers.fhir.validation.custom_rules import load_custom_rules

        return load_custom_rules(packages, profiles)

    def recognises(self, start: bytes) -> bool:
        """Return whether these first bytes look like a FHIR resource in JSON or XML."""
        text = start.removeprefix(b"\xef\xbb\xbf").removeprefix(b"\xff\xfe").removeprefix(b"\xfe\xff")
        text = text.replace(b"\0", b"").lstrip()  # also recognise UTF-16, so that the validator can report it
        is_json = text[:1] in {b"{", b"["} and b'"resourceType"' in text
        return is_json or (text[:1] == b"<" and _NAMESPACE in text)

    def connection_tester(self, model: object) -> Tester:
        from drivers.fhir.connection_test import DESTINATION, SOURCE
        from gateway.config.document_models import SourceModel

        return SOURCE if isinstance(model, SourceModel) else DESTINATION


PLUGIN: Final = FhirPlugin()
