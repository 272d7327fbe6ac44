"""The parts of the cluster feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    requires=("forecasts",),
    pages=("pages:PAGES",),
    commands={
        "app": CliCommand("cli.applications:app", "several gateways"),
        "cluster": CliCommand("cli.group:cluster", "several gateways"),
        "storage": CliCommand("cli.storage:storage", "several gateways"),
    },
    command_hooks="cli.hooks:Hooks",
)
