"""The parts of the forecasts feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    commands={"forecast": CliCommand("cli:forecast", "inspect")},
)
