"""The parts of the shadows feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Files

FEATURE: Final = Feature(
    contract=1,
    requires=("cluster",),
    files=Files(
        secret_copies={"shared/configuration*": "configurations that a cloud proposes"},
        redact={"shadows": "files:shadows_without_secrets"},
    ),
    commands={"shadow": CliCommand("cli:shadow", "operate")},
    command_hooks="cli:Hooks",
)
