"""Declaration of the explain feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    routes={"/v1/explain": "api:routes", "/api/v1/explain": "api:routes"},
    pages=("pages:PAGES",),
    commands={
        "explain": CliCommand("cli:explain", "inspect"),
        "what-if": CliCommand("cli:what_if_command", "inspect"),
    },
)
