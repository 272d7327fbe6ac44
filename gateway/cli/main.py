"""The command `gateway`: the table of its commands, and its entry point."""

from __future__ import annotations

import errno
import importlib
import logging
import sys
from functools import partial
from typing import Final

import click

from gateway.cli.driver_commands import Commands, probe
from gateway.cli.importing import import_command
from gateway.cli.validate import validate_command
from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.parameters import EXIT_CONFIG
from gateway.terminal.text import echo

# Each is MODULE:NAME below gateway, imported on demand: a running gateway loads no other command.
_COMMANDS: Final = {
    "alarms": "features.alarms.cli:alarms",
    "app": "cluster.cli.applications:app",
    "backup": "features.backup.cli:backup",
    "block": "cli.operators:block",
    "check": "cli.check:check",
    "cluster": "cluster.cli.group:cluster",
    "console": "cli.console:console",
    "demo": "features.demo.cli:demo",
    "documents": "features.documents.cli.queues:documents",
    "explain": "features.explain.cli:explain",
    "fleet": "fleet.cli.group:fleet",
    "forecast": "features.forecasts.cli:forecast",
    "frames": "cli.frames:frames",
    "history": "cli.history:history",
    "inhibit": "cli.operators:inhibit",
    "journal": "cli.journal:journal",
    "maps": "cli.maps:maps_",
    "patients": "features.documents.patients.cli:patients",
    "plan": "cli.plan:plan",
    "points": "cli.points:points",
    "release": "cli.operators:release",
    "restore": "features.backup.cli:restore_command",
    "run": "cli.run:run",
    "scan": "cli.driver_commands:scan",
    "schema": "cli.schema:schema",
    "service": "cli.service:service",
    "shadow": "features.shadows.cli:shadow",
    "simulate": "cli.driver_commands:simulate",
    "status": "cli.status:status",
    "storage": "cluster.cli.storage:storage",
    "substitute": "cli.operators:substitute",
    "support": "cli.support:support",
    "test-maps": "cli.maps:test_maps",
    "uplinks": "cli.uplinks:uplinks",
    "user": "cli.user:user",
    "watch": "cli.watch:watch",
    "what-if": "features.explain.cli:what_if_command",
}


def _load(where: str) -> click.Command:
    module, _, name = where.partition(":")
    command: click.Command = getattr(importlib.import_module(f"gateway.{module}"), name)
    return command


@click.group(
    commands=Commands(
        "command",
        {name: partial(_load, where) for name, where in _COMMANDS.items()}
        | {"probe": probe, "import": import_command, "validate": validate_command},
    ),
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(package_name="edge-gateway", prog_name="gateway")
def cli() -> None:
    """Edge gateway: reads field devices, publishes their values, and carries out commands."""


class _Warnings(logging.Handler):
    """For commands that do not set up logs: what is logged, with its reason."""

    def emit(self, record: logging.LogRecord) -> None:
        """On standard error."""
        reason = getattr(record, "reason", "")
        echo(record.getMessage() + (f": {reason}" if reason else ""), err=True)


def main() -> None:
    """Entry point: what goes wrong is said in words, not as a traceback."""
    logging.lastResort = _Warnings(logging.WARNING)
    try:
        cli(prog_name="gateway")
    except ConfigError as error:
        _complain(str(error))
        sys.exit(EXIT_CONFIG)
    except GatewayError as error:
        _complain(f"gateway: {error}")
        sys.exit(1)
    except ModuleNotFoundError as error:
        from drivers.kinds import DRIVER_LIBRARIES
        from gateway.config.installing import LIBRARIES, what_to_install

        if (advice := what_to_install(error.name, {**LIBRARIES, **DRIVER_LIBRARIES})) is None:
            raise
        _complain(f"gateway: {advice}")
        sys.exit(1)
    except OSError as error:  # the only one that comes of what was typed: elsewhere they are expected
        if error.errno != errno.ENAMETOOLONG:
            raise
        _complain(
            f"gateway: found {str(error.filename)[:40]!r}… as a file, expected a name of at most 255 bytes"
        )
        sys.exit(1)


def _complain(text: str) -> None:
    from gateway.pipeline.status.journald import is_journal

    level = "<3>" if is_journal(2) else ""  # sd-daemon(3): an error, in red and found by `journalctl -p err`
    echo("\n".join(f"{level}{line}" for line in text.splitlines()), err=True)


if __name__ == "__main__":
    main()
