"""The parts of the documents feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    pages=("pages:PAGES",),
    commands={
        "documents": CliCommand("cli.queues:documents", "hospital"),
        "patients": CliCommand("patients.cli:patients", "hospital"),
        "journal documents": CliCommand("cli.journal:journal_documents"),
        "journal replay": CliCommand("cli.queues:replay"),
    },
    command_hooks="cli.hooks:Hooks",
)
