"""The parts of the forecasts feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Section, ServiceEntry, Stage

FEATURE: Final = Feature(
    contract=1,
    sections={"analyze": Section("config:AnalyzeSection", read="config:read_analyze")},
    routes={"/v1/analyze": "api:routes", "/api/v1/analyze": "api:routes"},
    commands={"forecast": CliCommand("cli:forecast", "inspect", "Forecast the value of a tag.")},
    services=(ServiceEntry(name="analyze", settings="service:settings", stage=Stage.BEFORE_SERVERS),),
    topics="service:topics",
)
