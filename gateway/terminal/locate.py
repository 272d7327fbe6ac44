"""Finds the gateway that a command uses if no option selects one.

The order is: $GATEWAY_STATE, a gateway in this directory, the installed gateway, and the only gateway that
this user runs elsewhere. A stopped gateway is never replaced by one that runs elsewhere, because a change
would then reach the wrong gateway. Whenever the choice is not obvious, it is named on standard error.

The fleet agent imports this module, so click is imported only where a command needs it.
"""

from __future__ import annotations

import os
import socket
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.control_socket import SOCKET, actual_path, socket_address
from gateway.core.errors import GatewayError
from gateway.disk.running_gateways import registered_states
from gateway.disk.state_directory import INSTALLED_STATE, default_state_dir, state_directory

VARIABLE: Final = "GATEWAY_STATE"
PROBE_TIMEOUT_S: Final = 0.5
_CHOICE_KEY: Final = "gateway.state"
_NOT_RUNNING: Final = "not running"
_MISSING: Final = "does not exist"


class Location(NamedTuple):
    """The state directory that the search has chosen. Its gateway need not be running."""

    state: Path
    is_elsewhere: bool = False  # found in the registry of running gateways
    skipped: Path | None = None  # the stopped local gateway, if the installed one was chosen instead


def selected_state() -> Path | None:
    """Return the state directory in $GATEWAY_STATE, or None if it is not set."""
    text = os.environ.get("GATEWAY_STATE")
    return Path(text) if text else None


def machine_state_dir() -> Path:
    """Return the selected, local or installed state directory, ignoring gateways that run elsewhere.

    This is the default of commands that also work before a gateway has run, and may create the directory.
    """
    if selected := selected_state():
        return selected
    local = state_directory()
    return local if actual_path(local / SOCKET).exists() or not INSTALLED_STATE.exists() else INSTALLED_STATE


def state_dir_of(config: Path) -> Path:
    """Return the default state directory of a command that uses a configuration together with its state.

    Raises `GatewayError` if $GATEWAY_STATE selects another directory, which may belong to another gateway.
    """
    state, selected = default_state_dir(config), selected_state()
    if selected and selected.resolve() != state.resolve():
        raise GatewayError(
            f"${VARIABLE} selects {selected}, but the default state directory for {config} is {state}: "
            "specify one with --state DIR"
        )
    return state


def locate() -> Location:
    """Search for the gateway."""
    state, local = machine_state_dir(), state_directory()
    if selected_state():
        return Location(state)
    if local.is_dir() and local.resolve() != state.resolve():
        return Location(state, skipped=local)
    if "STATE_DIRECTORY" in os.environ or state.exists():
        return Location(state)
    running, _ = _running_elsewhere()
    return Location(running[0], is_elsewhere=True) if len(running) == 1 else Location(state)


def find_state_dir(*, may_skip_local: bool = True) -> Path:
    """Return the state directory for the current command, which is the same at every call.

    The gateway is named on standard error if it runs elsewhere, or if it replaces a stopped local one.
    Without `may_skip_local`, a stopped local gateway is returned instead of the installed one.
    """
    import click

    from gateway.terminal.text import echo

    context = click.get_current_context(silent=True)
    cache = {} if context is None else context.meta
    if _CHOICE_KEY not in cache:
        state, is_elsewhere, skipped = locate()
        if skipped and not may_skip_local:
            state = skipped
        elif skipped:
            echo(f"using the installed gateway in {state}, because none runs in {skipped}", err=True)
        elif is_elsewhere:
            echo(f"using the gateway in {state}", err=True)
        cache[_CHOICE_KEY] = state
    return Path(cache[_CHOICE_KEY])


def candidate_states() -> list[Path]:
    """Return $GATEWAY_STATE, or else the local state, those of this user's gateways, and the service's."""
    if selected := selected_state():
        return [selected]
    running, _ = _running_elsewhere()
    return list(dict.fromkeys([state_directory().resolve(), *running, INSTALLED_STATE.resolve()]))


def connection_error(state: Path) -> str:
    """Return why the control socket in `state` cannot be opened, or an empty string if it can."""
    try:
        with socket.socket(socket.AF_UNIX) as probe, socket_address(state / SOCKET) as address:
            probe.settimeout(PROBE_TIMEOUT_S)
            probe.connect(address)
    except PermissionError:
        return "permission denied: try sudo"
    except (FileNotFoundError, ConnectionRefusedError, NotADirectoryError):
        return _NOT_RUNNING if state.is_dir() else _MISSING
    except OSError as error:
        return str(error.strerror or error)
    return ""


def describe_search(url: str = "") -> str:
    """Return the places that were searched, for an error message. `url` is an address that failed too."""
    if selected := selected_state():
        return f"${VARIABLE} selects {selected}: {connection_error(selected) or 'running'}"
    places = [
        f"{title}, {state.absolute()}: {connection_error(state) or 'running'}"
        for title, state in (
            ("$STATE_DIRECTORY" if "STATE_DIRECTORY" in os.environ else "this directory", state_directory()),
            ("the installed service", INSTALLED_STATE),
        )
    ]
    if url:
        places.append(f"{url}: no gateway responds")
    running, error = _running_elsewhere()
    places += [f"started by you, {state}: {connection_error(state) or 'running'}" for state in running]
    if not running:
        places.append(f"started by you with `gateway run` or `gateway demo`: {error or 'none is running'}")
    return "\n  ".join(["Looked for a gateway in:", *places]) + (
        f"\nSelect one with --state DIR, or with {VARIABLE}=DIR in the environment."
    )


def _running_elsewhere() -> tuple[list[Path], str]:
    """Return the state directories of this user's running gateways, and the registry's error, if any.

    A gateway that is too busy to accept a connection counts as running, so that no other one is chosen.
    """
    try:
        states = registered_states()
    except OSError as error:
        return [], str(error)
    return [state for state in states if connection_error(state) not in {_NOT_RUNNING, _MISSING}], ""
