"""The declaration of the alarms feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Collection, Companion, Feature, Section, ServiceEntry, Stage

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
    routes=dict.fromkeys(("/v1/alarms", "/api/v1/alarms", "/api/v1/notifications"), "routes.api:routes"),
    pages=("pages:PAGES",),
    change_plan="removal:consequences",
    shared_tables="pair.sharing:tables",
    collections=(
        Collection(
            kind="recipient",
            path=("notify", "to"),
            title="Recipients",
            noun="recipient",
            about="A recipient is notified of alarms by mail, by a webhook or on a topic.",
            order=30,
            is_prominent=True,
            component="recipient",
            summary=("mail", "webhook", "priority"),
            has_test=True,
            companion=Companion(kind="mail-server", needed_by="mail"),
        ),
        Collection(
            kind="mail-server",
            path=("notify", "server"),
            title="Mail server",
            noun="mail server",
            about="The SMTP server through which notifications are mailed.",
            layout="single",
            order=31,
            parent="recipient",
            summary=("server", "from"),
            has_test=True,
        ),
    ),
    commands={
        "alarms": CliCommand("cli:alarms", "operate", "List, acknowledge, comment on and shelve alarms.")
    },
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
            create="system.system_alarms:create",
            settings="system.system_alarms:settings",
            stage=Stage.BEFORE_LINKS,
        ),
    ),
    topics="operating.messages:topics",
    probes="notifications.probes:recipients",
    connections="notifications.connection_tests:connections",
)
