"""Names the state directory at the start, and warns if the site had another one.

The default is relative to the working directory, so a start from elsewhere would silently leave the backlog,
users and overrides behind. Each site's last state directory is recorded in $XDG_STATE_HOME, because the
configuration's own directory may be read-only or under version control.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shlex
from pathlib import Path
from typing import Final

from gateway.config.starter import MAIN_FILE
from gateway.disk.state_directory import JOURNAL, LOCK, default_state_dir

_log = logging.getLogger("gateway")

_RECORDS_KEPT: Final = 256


def announce_state(config: Path, state: Path, *, is_default: bool) -> None:
    """Log the state directory, before the gateway uses it. `is_default` is false if `--state` selected it."""
    state, is_empty = state.resolve(), not was_used(state)
    _log.info(
        "using a new state directory" if is_empty else "using the state directory", extra={"path": str(state)}
    )
    if _is_managed():
        return
    previous = _recorded_state(config)
    if previous is None:
        if is_empty and is_default and (nearby := _nearby_state(config)):
            _warn("starting with an empty state, but this site may have run with another", nearby)
    elif previous != state and was_used(previous):
        prefix = "starting with an empty state, but " if is_empty else ""
        _warn(f"{prefix}this site last ran with another state directory", previous)
    elif is_empty and (is_default or previous == state):
        _log.warning(
            "starting with an empty state: this site has run before, but its state is gone",
            extra={"previous": str(previous)},
        )


def record_state(config: Path, state: Path) -> None:
    """Record that the site runs with this state directory. A failure is only logged."""
    if _is_managed() or _recorded_state(config) == state.resolve():
        return
    try:
        link = _record(config)
        link.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(state.resolve())
        for old in sorted(link.parent.iterdir(), key=lambda path: path.lstat().st_mtime)[:-_RECORDS_KEPT]:
            if not was_used(old):
                old.unlink(missing_ok=True)
    except (OSError, RuntimeError) as error:
        _log.info("cannot record which state directory this site uses", extra={"reason": str(error)})


def _warn(message: str, previous: Path) -> None:
    fix = f"to use its backlog, users and overrides, restart with --state {shlex.quote(str(previous))}"
    _log.warning(message, extra={"fix": fix})


def _is_managed() -> bool:
    """Return whether systemd or a container sets the state directory. Their user has no home directory."""
    return "STATE_DIRECTORY" in os.environ


def was_used(state: Path) -> bool:
    """Return whether a gateway has run with this directory. `gateway init` alone does not count."""
    return any(os.access(state / name, os.F_OK) for name in (LOCK, JOURNAL))


def _main_file(config: Path) -> Path:
    return config.resolve() / MAIN_FILE if config.is_dir() else config.parent.resolve() / config.name


def _record(config: Path) -> Path:
    """Return the site's link to its state directory. Raises `RuntimeError` if the user has no home."""
    parent = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state"
    return Path(parent, "edge-gateway/sites", hashlib.sha256(bytes(_main_file(config))).hexdigest())


def _recorded_state(config: Path) -> Path | None:
    try:
        return _record(config).readlink()
    except (OSError, RuntimeError):  # no record; `record_state` logs the reason if there can be none
        return None


def _nearby_state(config: Path) -> Path | None:
    """Return the likely state of a site without a record, which an older release or another user has run."""
    directory = _main_file(config).parent
    candidates = (default_state_dir(directory), directory / "state", directory.parent / "state")
    of_other_sites = _recorded_states(config)
    return next(
        (path for path in candidates if was_used(path) and path.resolve() not in of_other_sites), None
    )


def _recorded_states(config: Path) -> set[Path]:
    """Return the state directories of all sites that have a record."""
    try:
        return {link.resolve() for link in _record(config).parent.iterdir()}
    except (OSError, RuntimeError):  # as in `_recorded_state`
        return set()
