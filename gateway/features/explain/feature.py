"""Declaration of the explain feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    routes={"/v1/explain": "api:routes", "/api/v1/explain": "api:routes"},
    pages=("pages:PAGES",),
    commands={
        "explain": CliCommand("cli:explain", "inspect", "Trace a value from registers to messages."),
        "what-if": CliCommand("cli:what_if_command", "inspect", "Preview calculated tags with other inputs."),
    },
)
