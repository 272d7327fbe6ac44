"""The entry point of the `gateway` command, and its error reporting."""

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
    """Edge gateway: reads field devices, publishes their values, and executes commands."""


class _StderrHandler(logging.Handler):
    """Fallback log handler for commands that do not configure logging."""

    def emit(self, record: logging.LogRecord) -> None:
        """Print the log message and its `reason` to standard error."""
        reason = getattr(record, "reason", "")
        echo(record.getMessage() + (f": {reason}" if reason else ""), err=True)


def main() -> None:
    """Run the command line, reporting expected errors as messages rather than tracebacks."""
    logging.lastResort = _StderrHandler(logging.WARNING)
    try:
        cli(prog_name="gateway")
    except ConfigError as error:
        _print_error(str(error))
        sys.exit(EXIT_CONFIG)
    except GatewayError as error:
        _print_error(f"gateway: {error}")
        sys.exit(1)
    except ModuleNotFoundError as error:
        from drivers.kinds import DRIVER_LIBRARIES
        from gateway.config.plugins.installing import LIBRARIES, missing_library_message

        if (advice := missing_library_message(error.name, {**LIBRARIES, **DRIVER_LIBRARIES})) is None:
            raise
        _print_error(f"gateway: {advice}")
        sys.exit(1)
    # only ENAMETOOLONG, which user input causes, is handled here; other OS errors are handled where they
    # occur
    except OSError as error:
        if error.errno != errno.ENAMETOOLONG:
            raise
        _print_error(
            f"gateway: found {str(error.filename)[:40]!r}… as a file, expected a name of at most 255 bytes"
        )
        sys.exit(1)


def _print_error(text: str) -> None:
    from gateway.aio.host.journald import is_journal
    from gateway.aio.host.logs import flush_logs

    flush_logs()
    # sd-daemon(3) error priority: shown in red and found by `journalctl -p err`
    level = "<3>" if is_journal(2) else ""
    echo("\n".join(f"{level}{line}" for line in text.splitlines()), err=True)


if __name__ == "__main__":
    main()
