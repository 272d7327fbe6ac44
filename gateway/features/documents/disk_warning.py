"""Documents on a disk that anybody can read who takes it along: a warning of `gateway check`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.errors import Problem
from gateway.disk.disk_encryption import unencrypted_device
from gateway.disk.state_directory import journal_home


def unencrypted_documents(site: Site, state: Path) -> Iterator[Problem]:
    """Where documents and patients will be."""
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    homes = [journal_home(state, site.journal.directory), *([state] if documents.patients else [])]
    for place in dict.fromkeys(homes):
        if device := unencrypted_device(place):
            found = f"documents in {place.absolute()} on {device}, which Linux does not encrypt"
            yield Problem(("documents",), found, "an encrypted disk (LUKS), if they have patients' data")
            return
