"""The modules that a fork server imports for each command. The command imports any others itself."""

from __future__ import annotations

from typing import Final

COMMON: Final = (
    "drivers.modbus.models",
    "drivers.modbus.plugin",
    "gateway.aio.host.process",
    "gateway.cli.command_table",
    "gateway.cli.driver_commands",
    "gateway.config.load",
    "gateway.features.alarms.compiling",
    "gateway.pipeline.plan.compiled",
    "gateway.pipeline.plan.kinds",
    "gateway.terminal.http_client",
    "gateway.terminal.locate",
    "gateway.uplink.mqtt.compiled",
    "gateway.uplink.mqtt.plugin",
)
_FLEET: Final = (
    *COMMON,
    "gateway.fleet.cli.group",
    "gateway.fleet.installer.installer",
    "gateway.fleet.service",
    "gateway.fleet.trust.client",
    "gateway.pipeline.maps.folder",
)
BY_COMMAND: Final = {
    "run": (
        *COMMON,
        "drivers.folder.destination",
        "drivers.hl7.destination",
        "drivers.hl7.documents",
        "drivers.hl7.receiver",
        "drivers.modbus.assemble",
        "drivers.modbus.assemble_server",
        "gateway.api.http_service",
        "gateway.api.management.channel",
        "gateway.api.management.resources",
        "gateway.api.management.tags.live",
        "gateway.api.metrics",
        "gateway.cli.run",
        "gateway.cli.site_state",
        "gateway.cluster.algorithms.raft",
        "gateway.cluster.commanding.service",
        "gateway.cluster.store_member",
        "gateway.features.alarms.routes.api",
        "gateway.features.alarms.service",
        "gateway.features.alarms.system.system_alarms",
        "gateway.features.documents.changes",
        "gateway.features.documents.config",
        "gateway.features.documents.plan",
        "gateway.features.documents.service",
        "gateway.features.forecasts.service",
        "gateway.fleet.trials",
        "gateway.pipeline.journal.retention",
        "gateway.runtime.runtime",
        "gateway.runtime.snapshots",
    ),
    "console": (
        "gateway.api.web.web_server",
        "gateway.cli.command_table",
        "gateway.console.app",
        "gateway.console.server",
    ),
    "storage": (
        "gateway.aio.host.process",
        "gateway.cli.command_table",
        "gateway.cluster.storage.embedded_engine",
        "gateway.cluster.storage.process",
        "gateway.cluster.storage.sites.service",
    ),
    "fleet": _FLEET,
}


def preloaded_modules(module: str, command: str | None) -> tuple[str, ...]:
    """Return the modules to import for `python -m MODULE COMMAND`."""
    return _FLEET if module.startswith("gateway.fleet.") else BY_COMMAND.get(command, COMMON)
