"""Copies a stick for the agent, which cannot read home folders, /tmp, or a desktop's mounts."""

from __future__ import annotations

import contextlib
import itertools
import shutil
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageFull
from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.content.pieces import PIECE_BYTES_MAX
from gateway.fleet.content.tree import FILES_MAX, walk
from gateway.fleet.disk_space import check_space_for_update
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.source import FolderSource
from gateway.fleet.stick.folder import repository_parts

_PREFIX: Final = "stick-copy-"


@contextlib.contextmanager
def readable_by_agent(folder: Path, locations: Locations) -> Iterator[Path]:
    """Yield `folder` if the agent can read it, otherwise a temporary copy. Raises `FleetError`."""
    if folder.is_relative_to(locations.sticks):
        yield folder
        return
    user = GatewayUser.from_state_dir(locations.state)
    try:
        yield _copy(folder, locations, user)
    finally:
        with user.acting():
            for copy in locations.agent.glob(f"{_PREFIX}*"):  # including copies left by a power cut
                shutil.rmtree(copy, ignore_errors=True)


def _copy(folder: Path, locations: Locations, user: GatewayUser) -> Path:
    """Copy an update folder, reading as the caller and writing as the gateway's user."""
    try:
        entries = (
            (f"{part.name}/{path}", status)
            for part in repository_parts(folder)
            for path, status in walk(part)
        )
        files = dict(itertools.islice(entries, FILES_MAX + 1))
        if len(files) > FILES_MAX:
            raise FleetError(f"{folder}: found too many files, expected at most {FILES_MAX:,}")
        check_space_for_update(locations.agent, sum(status.st_size for status in files.values()))
        with user.acting():
            copy = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=locations.agent))
        for path in (path for path, status in files.items() if stat.S_ISREG(status.st_mode)):
            data = FolderSource(folder).read(path, PIECE_BYTES_MAX)
            with user.acting():
                (copy / path).parent.mkdir(parents=True, exist_ok=True)
                (copy / path).write_bytes(data)
    except StorageFull as error:
        raise FleetError(f"not enough disk space to copy {folder}: {error}") from error
    except OSError as error:
        raise FleetError(f"cannot copy {folder}: {error.filename}: {error.strerror}") from error
    return copy
