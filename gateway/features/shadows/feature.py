"""The parts of the shadows feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Files, Section, ServiceEntry, Stage

FEATURE: Final = Feature(
    contract=1,
    requires=("cluster",),
    sections={
        "sync": Section(
            "config:Sync",
            read="config:read_sync",
            list_of="Tags whose desired values are shared between the gateway and a cloud.",
        )
    },
    compile="plan:PLANNER",
    change_facts="changes:facts",
    change_plan="changes:consequences",
    routes={"/v1/shadow": "api:routes", "/v1/configuration": "change_requests:routes"},
    managed_files="managed_files:managed_files",
    files=Files(
        secret_copies={"shared/configuration*": "configurations that a cloud proposes"},
        redact={"shadows": "files:shadows_without_secrets"},
    ),
    commands={
        "shadow": CliCommand("cli:shadow", "operate", "Show device shadows and confirm desired values.")
    },
    command_hooks="cli:Hooks",
    services=(ServiceEntry(name="sync", stage=Stage.BEFORE_LINKS),),
    topics="service:topics",
)
