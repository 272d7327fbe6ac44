"""The declaration of the backup feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature

FEATURE: Final = Feature(
    contract=1,
    routes=dict.fromkeys(("/api/v1/backup", "/api/v1/restore", "/api/v1/reset"), "api:routes"),
    pages=("pages:PAGES",),
    commands={
        "backup": CliCommand("cli:backup", "operate", "Back up the configuration, journal and audit log."),
        "restore": CliCommand("cli:restore_command", "operate", "Restore a backup."),
    },
    before_start={
        "restore.json": "restore_at_start:finish_at_start",
        "restore-request.json": "restore_at_start:restore_at_start",
    },
)
