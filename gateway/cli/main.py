"""The command `gateway`: its entry point, and how it reports errors."""

from __future__ import annotations

import errno
import logging
import sys

import click

from gateway.cli.command_table import CommandTable, GatewayGroup
from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.parameters import EXIT_CONFIG
from gateway.terminal.text import echo


@click.group(
    cls=GatewayGroup,
    commands=CommandTable(),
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
    from gateway.aio.journald import is_journal

    level = "<3>" if is_journal(2) else ""  # sd-daemon(3): an error, in red and found by `journalctl -p err`
    echo("\n".join(f"{level}{line}" for line in text.splitlines()), err=True)


if __name__ == "__main__":
    main()
