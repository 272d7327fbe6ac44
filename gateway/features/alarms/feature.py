"""The parts of the alarms feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    pages=("pages:PAGES",),
    commands={"alarms": CliCommand("cli:alarms", "operate")},
    command_hooks="cli:Hooks",
)
