"""The declaration of the alarms feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Section, ServiceEntry, Stage

FEATURE: Final = Feature(
    contract=1,
    sections={
        "alarms": Section("config:AlarmsSection", read="rules:read_alarms"),
        "notify": Section(
            "notifications.config:NotifySection", read="notifications.config:read_notify", has_webhooks=True
        ),
    },
    compile="compiling:PLANNER",
    compile_always=True,  # tags and drivers can have alarms without an `alarms` section
    routes=dict.fromkeys(("/v1/alarms", "/api/v1/alarms", "/api/v1/notifications"), "api:routes"),
    pages=("pages:PAGES",),
    commands={"alarms": CliCommand("cli:alarms", "operate")},
    command_hooks="cli:Hooks",
    services=(
        ServiceEntry(name="alarms", stage=Stage.BEFORE_LINKS),
        ServiceEntry(
            name="notify",
            create="notifications.service:create",
            section="notify",
            settings="notifications.service:settings",
            stage=Stage.BEFORE_LINKS,
        ),
        ServiceEntry(
            name="own alarms",
            create="system_alarms:create",
            settings="system_alarms:settings",
            stage=Stage.BEFORE_LINKS,
        ),
    ),
    topics="messages:topics",
    probes="notifications.probes:recipients",
)
