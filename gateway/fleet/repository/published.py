"""What a repository offers now, for the fleet server. Checks no signature: each gateway does that."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import TypeVar

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.rollout import GroupPlan, plan_path
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.layout import (
    GROUP_PREFIX,
    METADATA_BYTES_MAX,
    PENDING,
    ROOT,
    ROOT_BYTES_MAX,
    SNAPSHOT,
    TIMESTAMP_PATH,
    metadata_path,
    root_versions,
    target_path,
)

Shape = TypeVar("Shape")


class Published(msgspec.Struct, frozen=True):
    """The newest publication."""

    publication: int
    expires_ms: int  # of the signature that expires first
    root: bytes  # the newest
    plans: Mapping[str, GroupPlan]
    awaiting: Mapping[str, GroupPlan]  # by group: its whole plan as it will be once it is approved


class _Listed(msgspec.Struct):
    version: int = 0
    hashes: dict[str, str] = {}


class _Signed(msgspec.Struct):
    version: int
    expires: datetime
    meta: dict[str, _Listed] = {}
    targets: dict[str, _Listed] = {}


class _Role(msgspec.Struct):
    signed: _Signed


def read_published(repository: Path) -> Published:
    """Blocks. Raises `FleetError`, also while a copy of the repository is incomplete."""
    source = FolderSource(repository)
    versions = root_versions(repository)
    if not versions:
        raise FleetError(f"{repository} is no repository: make one with `gateway fleet init`")
    root = metadata_path(ROOT, versions[-1])
    timestamp = _read(source, TIMESTAMP_PATH, _Role).signed
    listed = timestamp.meta.get(f"{SNAPSHOT}.json", _Listed())
    snapshot = _read(source, metadata_path(SNAPSHOT, listed.version), _Role).signed
    roles = {
        name.removesuffix(".json"): _read(source, f"metadata/{one.version}.{name}", _Role)
        for name, one in snapshot.meta.items()
    }
    plans = _plans(source, roles)
    awaiting: dict[str, GroupPlan] = {}
    for file in sorted((repository / PENDING).glob("*.json")):
        change = _read(source, f"{PENDING}/{file.name}", dict[str, _Role])
        if all(
            one.signed.version > roles[role].signed.version for role, one in change.items() if role in roles
        ):
            awaiting |= {
                group: plan for group, plan in _plans(source, change).items() if plan != plans.get(group)
            }
    signed = [_read(source, root, _Role).signed, timestamp, snapshot, *(one.signed for one in roles.values())]
    expires_ms = min(int(one.expires.timestamp()) for one in signed) * 1000
    return Published(timestamp.version, expires_ms, source.read(root, ROOT_BYTES_MAX), plans, awaiting)


def _plans(source: FolderSource, roles: Mapping[str, _Role]) -> dict[str, GroupPlan]:
    plans = {}
    for role, metadata in roles.items():
        group = role.removeprefix(GROUP_PREFIX)
        if group != role and (target := metadata.signed.targets.get(plan_path(group))):
            path = target_path(plan_path(group), target.hashes.get("sha256", ""))
            plans[group] = _read(source, path, GroupPlan)
    return plans


def _read(source: FolderSource, path: str, shape: type[Shape]) -> Shape:
    try:
        return msgspec.json.decode(source.read(path, METADATA_BYTES_MAX), type=shape)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FleetError(f"{source.folder / path} is damaged: {error}") from error
