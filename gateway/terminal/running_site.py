"""Finds the configuration that a running gateway was started with."""

from __future__ import annotations

import os
from pathlib import Path
from urllib.parse import unquote_to_bytes

import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.locate import connection_error, locate
from gateway.terminal.parameters import configuration
from gateway.terminal.text import echo


def find_site(config: Path | None, state: Path | None) -> tuple[Path, Path | None]:
    """Return `--config` or its default, and `--state`.

    If the default does not exist, or is the installed service's while `state` is not, return the
    configuration and state of this user's running gateway instead, and name them on standard error. Another
    user's gateway must not choose the files that root changes.
    """
    from gateway.config.files import MAIN_FILE
    from gateway.disk.state_directory import INSTALLED_CONFIG, is_installed

    default = configuration(config)
    is_other_gateway = default == INSTALLED_CONFIG and state is not None and not is_installed(state)
    if config is not None or (os.path.lexists(default) and not is_other_gateway):
        return default, state
    running = state
    if running is None:
        location = locate()
        running = location.skipped or location.state
    if connection_error(running) or running.stat().st_uid != os.geteuid():
        return default, state
    try:
        file = running_file(running)
    except GatewayError as error:
        echo(f"cannot use the configuration of the gateway in {running}: {error}; use --config", err=True)
        return default, state
    config = file.parent if file.name == MAIN_FILE else file
    echo(f"using {config}, the configuration of the gateway in {running.absolute()}", err=True)
    return config, running


def running_file(state: Path) -> Path:
    """Return the main configuration file of the gateway in `state`. Raises `GatewayError`."""
    from gateway.change.snapshot import SNAPSHOT_PATH, GatewaySnapshot
    from gateway.terminal.control_client import call

    if reason := connection_error(state):
        raise GatewayError(reason)
    body = call("GET", SNAPSHOT_PATH, state, {})
    uri = msgspec.json.decode(body, type=GatewaySnapshot).main_file
    if not uri:
        raise GatewayError("it does not report its configuration file")
    return resolve_directory(Path(os.fsdecode(unquote_to_bytes(uri.removeprefix("file://")))))


def resolve_directory(file: Path) -> Path:
    """Resolve all symbolic links except the file itself, which several sites may share."""
    return file.parent.resolve() / file.name
