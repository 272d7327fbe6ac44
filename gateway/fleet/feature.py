"""The parts of the fleet feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Files

FEATURE: Final = Feature(
    contract=1,
    requires=("cluster", "alarms"),
    pages=("pages:PAGES",),
    files=Files(
        secrets={
            "fleet": "the gateway's identity in its fleet",
            "fleet-updates": "the key for configurations, and earlier configurations",
            "fleet-server": "the fleet's authority and its records",
        },
        lacking="files:lacking",
        reset="files:reset",
    ),
    commands={"fleet": CliCommand("cli.group:fleet", "several gateways")},
    command_hooks="cli.hooks:Hooks",
)
