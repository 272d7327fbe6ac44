"""The declaration of the consumption feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Collection, Feature, Section

FEATURE: Final = Feature(
    contract=1,
    sections={"bills": Section("config:BillsSection", read="config:read_bills")},
    collections=(
        Collection(
            kind="bills",
            path=("bills",),
            title="Sheets for tenants",
            noun="heading of the sheets",
            about="The building, the sender and the language on the sheets of the Consumption page.",
            layout="single",
            order=90,
            summary=("building", "language"),
        ),
    ),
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
