"""`gateway reload`: makes a running gateway apply its edited configuration."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click
import msgspec

from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

RELOAD_TIMEOUT_S: Final = (
    280.0  # less than TimeoutStartSec, after which systemd would kill its reload command
)


@click.command()
@state_option()
def reload(state: Path | None) -> None:
    """Apply the edited configuration to the running gateway.

    Links and uplinks that did not change keep running. If the configuration has errors, they are printed,
    the previous one stays in use, and the exit code is 78.
    """
    from gateway.api.reload import RELOAD_PATH
    from gateway.terminal.control_client import NoGatewayError, call
    from gateway.terminal.locate import find_state_dir

    if state is None:  # fixes the choice: the installed gateway must not stand in for a stopped local one
        find_state_dir(may_skip_local=False)
    missing = "the running gateway is too old for this command: send it SIGHUP"
    try:
        body = call("POST", RELOAD_PATH, state, {}, missing=missing, timeout_s=RELOAD_TIMEOUT_S)
    except NoGatewayError as error:
        if error.was_connected:
            raise GatewayError(f"the result of the reload is unknown: {error}") from error
        raise
    notice = require_applied(body)
    echo("configuration applied")
    if notice:
        echo(notice)


def require_applied(body: bytes) -> str:
    """Return the notice of a pending restart, or "". Raises `ConfigError` if the reload had errors."""
    from gateway.api.reload import ReloadResult
    from gateway.change.restart_state import pending_notice

    result = msgspec.json.decode(body, type=ReloadResult)
    if errors := result.errors:
        raise ConfigError("\n".join((*errors, "configuration rejected; the previous one is still running")))
    return pending_notice(result.restart_pending)
