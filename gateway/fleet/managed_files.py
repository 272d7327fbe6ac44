"""Identifies the configuration files that the fleet has deployed, for forms, the editor and the history."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import GatewayError, StorageError
from gateway.core.formatting import first_few
from gateway.fleet.locations import Locations
from gateway.fleet.sent_files import SentFiles

AUTHOR: Final = "the fleet"


def managed_files(directory: Path, state: Path) -> dict[str, str]:
    """Return the deployed files by name, each with the reason. Raises `StorageError`."""
    sent = _read_sent_files(directory, state)
    reason = (
        "the fleet manages this file, and its next update would replace the change: make lasting changes in "
        "the fleet's repository, and only temporary ones in the editor"
    )
    return {} if sent is None else dict.fromkeys(sent.files, reason)


def change_author(
    directory: Path, state: Path, changed: Mapping[str, bytes | None]
) -> tuple[str, str] | None:
    """Return the author and reason of a change that the fleet made. See `Feature.change_author`."""
    try:
        if title := _configuration_in_progress(Locations.from_state_dir(state)):
            return AUTHOR, title
        sent = _read_sent_files(directory, state)
    except (GatewayError, msgspec.DecodeError) as error:
        return "", f"the author is unknown: {error}"
    if sent is None:
        return None
    digests = {name: hashlib.sha256(data).hexdigest() for name, data in changed.items() if data is not None}
    others = sorted(name for name, digest in digests.items() if sent.files.get(name) != digest)
    if len(others) == len(digests):
        return None
    title = ", ".join(
        f"{part.kind} {part.name} {part.version}" for part in sent.installed if part.kind == "configuration"
    )
    return AUTHOR, f"{title}; not from the fleet: {first_few(others, 3)}" if others else title


def _configuration_in_progress(locations: Locations) -> str:
    """Return the title of a configuration on probation, which `SentFiles` does not describe yet."""
    if not locations.installer_status.exists():
        return ""
    from gateway.fleet.agent.memory import read_memory, read_record  # imported lazily: only needed in a fleet
    from gateway.fleet.updates.install_request import InstallerStatus

    status = read_record(locations.installer_status, InstallerStatus) or InstallerStatus()
    numbers = {update.rollout for update in status.updates if update.phase == "watching"}
    verified = read_memory(locations).verified if numbers else None
    for rollout in () if verified is None else (*verified.plan.rollouts, *verified.plan.fallbacks):
        if rollout.kind == "configuration" and rollout.number in numbers:
            return rollout.title
    return ""


def _read_sent_files(directory: Path, state: Path) -> SentFiles | None:
    record = Locations.from_state_dir(state).sent_files
    try:
        sent = msgspec.json.decode(record.read_bytes(), type=SentFiles)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise StorageError(f"cannot determine which files the fleet manages: {record}: {error}") from error
    return sent if Path(sent.home).resolve() == directory.resolve() else None
