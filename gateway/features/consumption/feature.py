"""The declaration of the consumption feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    routes={
        "/v1/consumption": "api:routes",
        "/api/v1/consumption": "api:routes",
        "/api/v1/unit-warnings": "unit_warnings:routes",
    },
    pages=("pages:PAGES",),
    shared_tables="sharing:tables",
    commands={
        "consumption": CliCommand("cli:consumption", "inspect", "Show what the meters counted in a period."),
        "meter-entries": CliCommand(
            "entries_cli:meter_entries", "operate", "Enter tenants and meter readings."
        ),
    },
)
