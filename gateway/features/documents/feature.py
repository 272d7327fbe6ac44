"""Declaration of the documents feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Section, ServiceEntry

FEATURE: Final = Feature(
    contract=1,
    sections={
        "documents": Section(
            "config:DocumentsSection", read="config:read_documents", maps="config:custom_maps"
        )
    },
    compile="plan:PLANNER",
    routes={
        "/v1/documents": "api:routes",
        "/v1/patients": "patients.api:routes",
        "/api/v1/documents": "console_routes:routes",
    },
    pages=("pages:PAGES",),
    commands={
        "documents": CliCommand("cli.queues:documents", "hospital"),
        "patients": CliCommand("patients.cli:patients", "hospital"),
        "journal documents": CliCommand("cli.journal:journal_documents"),
        "journal replay": CliCommand("cli.queues:replay"),
    },
    command_hooks="cli.hooks:Hooks",
    services=(ServiceEntry(name="documents", section="documents"),),
    probes="probes:ends",
)
