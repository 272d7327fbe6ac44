"""The declaration of the fleet feature's sections, routes, commands and services.

See `gateway.core.feature`.
"""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Files, Process, Section, ServiceEntry

FEATURE: Final = Feature(
    contract=1,
    requires=("cluster", "alarms"),
    sections={
        "fleet": Section(
            "config:FleetSection",
            read="config:read_fleet",
            has_webhooks=True,
            references={"line": ("uplinks",)},
        )
    },
    routes={
        "/api/v1/fleet": "api:routes",
        "/api/v1/updates": "api:routes",
        "/v1/updates": "updates.installer_requests:routes",
    },
    revoke="server.token_revocation:revoke",
    access_settings=("fleet.remote_support", "fleet.server.readers", "fleet.server.repository"),
    managed_files="managed_files:managed_files",
    change_author="managed_files:change_author",
    pages=("pages:PAGES",),
    files=Files(
        secrets={
            "fleet": "the gateway's identity in its fleet",
            "fleet-updates": "the decryption key for configurations, and earlier configurations",
            "fleet-server": "the fleet's certificate authority and its records",
        },
        lacking="files:lacking",
        reset="files:reset",
    ),
    commands={
        "fleet": CliCommand("cli.group:fleet", "several gateways", "Deploy signed updates to many gateways."),
        "cancel-firmware": CliCommand(
            "cli.cancel_firmware:cancel_firmware", "operate", "Cancel the firmware update of a board."
        ),
    },
    command_hooks="cli.hooks:Hooks",
    processes=(
        Process(
            name="fleet-agent",
            arguments=("fleet", "agent", "--state", "{state}"),
            triggers=("fleet/settings.json", "fleet-updates/identity.json"),
        ),
        Process(
            name="fleet-server",
            arguments=("fleet", "serve", "--state", "{state}"),
            triggers=("fleet-server/settings.json",),
        ),
        Process(
            name="fleet-installer",
            arguments=("fleet", "install", "--config", "{config}", "--state", "{state}"),
            triggers=("fleet/request.json",),
            job_record="fleet-updates/installer/record",
        ),
    ),
    services=(
        ServiceEntry(
            name="fleet", section="fleet", leftovers=("fleet/settings.json", "fleet-server/settings.json")
        ),
    ),
    topics="service:topics",
    probes="probes:paths",
    is_rolling_back="trials:is_rolling_back",
    trials="trials:rollouts",
)
