"""Imports a stick into a gateway's inbox.

After that, the update proceeds as if the agent had downloaded it.
"""

from __future__ import annotations

import contextlib
import platform
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageFull
from gateway.fleet.content.durable import sync_file_system
from gateway.fleet.content.pieces import has_piece, read_piece, write_piece
from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import needed_pieces
from gateway.fleet.disk_space import check_space_for_update
from gateway.fleet.errors import FleetError, NotPublishedError, UpdateRejectedError
from gateway.fleet.identity import Identity
from gateway.fleet.joining import read_identity
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Manifest, Piece
from gateway.fleet.report import Installed
from gateway.fleet.rollout import Rollout
from gateway.fleet.source import FolderSource, Source
from gateway.fleet.stick.folder import StickSource, update_folder
from gateway.fleet.trust.layout import TIMESTAMP_PATH, write_durably
from gateway.fleet.trust.verified import Verified
from gateway.fleet.trust.verify import verify
from gateway.fleet.updates.install_request import InstallerStatus


def import_stick(folder: Path, locations: Locations, *, now_ms: int | None = None) -> Verified:
    """Verify a stick, and copy what this gateway needs into the inbox. Blocks, and imports TUF.

    The new metadata is written only after all pieces. So after a `FleetError` the inbox still offers its
    previous updates, and the next attempt reuses the pieces that were already copied.
    """
    identity = read_identity(locations)
    if identity is None:
        raise FleetError(f"this gateway has not joined a fleet: run `sudo gateway fleet join {folder}` first")
    stick = StickSource(update_folder(folder))
    try:
        locations.inbox.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="edge-gateway-stick-") as work:
            verified = _verify(stick, identity, locations, Path(work), now_ms)
            _copy_offers(stick, verified, identity, locations)
            sync_file_system(locations.inbox)
            for path in sorted(verified.files, key=lambda path: path == TIMESTAMP_PATH):
                write_durably(locations.inbox / path, Path(work, path).read_bytes())
    except OSError as error:
        raise UpdateRejectedError(f"cannot import {stick.folder} into {locations.inbox}: {error}") from error
    return verified


def is_installed(rollout: Rollout, installed: Iterable[Installed]) -> bool:
    """Return whether a gateway has kept this roll-out, or a later one of the same kind and name."""
    return any(
        (component.kind, component.name) == (rollout.kind, rollout.name)
        and component.rollout >= rollout.number
        for component in installed
    )


def _verify(
    stick: Source, identity: Identity, locations: Locations, work: Path, now_ms: int | None
) -> Verified:
    """Verify a stick against a copy of the installer's trusted metadata.

    The inbox is verified into the copy first, so that a stick older than the inbox is rejected.
    """
    shutil.copytree(locations.trust / "metadata", work / "metadata")
    check = partial(
        verify,
        trust=work,
        group=identity.group,
        machine=platform.machine(),
        python=f"{sys.version_info.major}.{sys.version_info.minor}",
        now_ms=time.time_ns() // 1_000_000 if now_ms is None else now_ms,
    )
    with contextlib.suppress(FleetError):  # an empty, corrupt or expired inbox does not block the stick
        check(FolderSource(locations.inbox))
    return check(stick)


def _copy_offers(stick: StickSource, verified: Verified, identity: Identity, locations: Locations) -> None:
    if identity.gateway in verified.plan.moves:
        return  # it installs nothing from a group that it is leaving
    installed = _read_installed(locations)
    store = FileStore(locations.store)
    for offer in verified.offers:
        manifest = offer.manifest
        if (
            manifest
            and includes_gateway(manifest, identity.gateway)
            and not is_installed(offer.rollout, installed)
        ):
            try:
                needed = needed_pieces(manifest, identity.gateway, store, _InboxThenStick(locations, stick))
                _copy(needed, stick, locations.inbox)
            except NotPublishedError:
                raise UpdateRejectedError(
                    f"the stick is missing part of {offer.rollout.title}. It was copied incompletely, or was "
                    "exported for other gateways. Export it again with `gateway fleet export "
                    f"--group {identity.group}`"
                ) from None


def includes_gateway(manifest: Manifest, gateway: str) -> bool:
    """Return whether a manifest applies to a gateway.

    The agent reports a configuration that does not include it.
    """
    return bool(manifest.content or manifest.configuration or gateway in manifest.configurations)


def _copy(pieces: Iterable[Piece], stick: StickSource, inbox: Path) -> None:
    missing = [piece for piece in pieces if not has_piece(FolderSource(inbox), piece)]
    try:
        if missing:
            check_space_for_update(inbox, sum(piece.size_bytes for piece in missing))
    except StorageFull as error:
        raise UpdateRejectedError(f"not enough disk space: {error}") from error
    for piece in missing:
        try:
            data = read_piece(stick, piece)
        except UpdateRejectedError as rejection:
            raise UpdateRejectedError(f"the stick is corrupt: {rejection}. Export it again") from rejection
        write_piece(inbox, data)


def _read_installed(locations: Locations) -> tuple[Installed, ...]:
    try:
        return msgspec.json.decode(locations.installer_status.read_bytes(), type=InstallerStatus).installed
    # all offers are then examined, and the store shows what is already there
    except (FileNotFoundError, msgspec.DecodeError):
        return ()


class _InboxThenStick:
    """A source of pieces that reads the inbox first, then the stick.

    The installer will choose among the recipes of both, so the import must make the same choice.
    """

    def __init__(self, locations: Locations, stick: Source) -> None:
        self._inbox: Final = FolderSource(locations.inbox)
        self._stick: Final = stick

    def read(self, path: str, bytes_max: int) -> bytes:
        with contextlib.suppress(FleetError):
            data = self._inbox.read(path, bytes_max)
            if Piece.from_bytes(data).path == path:
                return data
        return self._stick.read(path, bytes_max)
