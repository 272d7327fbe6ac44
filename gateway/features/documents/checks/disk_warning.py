"""The `gateway check` warning about documents that are stored on an unencrypted disk."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.errors import Problem
from gateway.disk.disk_encryption import unencrypted_device
from gateway.disk.state_directory import journal_parent_dir


def unencrypted_documents(site: Site, state: Path) -> Iterator[Problem]:
    """Yield a warning if documents or patient data would be stored on an unencrypted device."""
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    directories = [
        journal_parent_dir(state, site.journal.directory),
        *([state] if documents.patients else []),
    ]
    for directory in dict.fromkeys(directories):
        if device := unencrypted_device(directory):
            problem = f"documents in {directory.absolute()} on {device}, which Linux does not encrypt"
            yield Problem(("documents",), problem, "an encrypted disk (LUKS), if they contain patient data")
            return
