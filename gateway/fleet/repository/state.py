"""The roles of a repository as they are published, with their signatures checked."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar

import msgspec
from tuf.api import exceptions
from tuf.api.metadata import Metadata, MetaFile, Role, Root, TargetFile, Targets, VerificationResult

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import MANIFEST_BYTES_MAX, NAME_PATTERN, Kind, Manifest
from gateway.fleet.rollout import GroupPlan, plan_path
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.layout import (
    GROUP_PREFIX,
    METADATA_BYTES_MAX,
    ROOT,
    SNAPSHOT,
    TARGETS,
    TIMESTAMP,
    TIMESTAMP_PATH,
    group_role,
    metadata_path,
    root_versions,
    target_path,
)
from gateway.fleet.trust.verify import root_fingerprint

Roles: TypeAlias = Mapping[str, Metadata[Any]]
Record = TypeVar("Record", GroupPlan, Manifest)

TOP_ROLES: Final = (ROOT, TARGETS, SNAPSHOT, TIMESTAMP)
KEY_NAMES_FIELD: Final = "x-key-names"  # of root and targets: by the id of each key
ORDER_FIELD: Final = "x-added-after"  # of a manifest's entry: the publication before it


class RepositoryState:
    """One publication, or what it would be with a change."""

    def __init__(self, folder: Path, roles: Roles, first_root: str) -> None:
        self.folder: Final = folder
        self.source: Final = FolderSource(folder)
        self.roles: Final = roles
        self.first_root: Final = first_root  # its fingerprint

    @classmethod
    def load(cls, folder: Path) -> RepositoryState:
        """Raises `FleetError` for what our keys did not sign, so that nobody signs it by mistake later."""
        versions = root_versions(folder)
        if not versions:
            raise FleetError(f"{folder} is no repository: make one with `gateway fleet init`")
        roles: dict[str, Metadata[Any]] = {}
        first = FolderSource(folder).read(metadata_path(ROOT, 1), METADATA_BYTES_MAX)
        state = cls(folder, roles, root_fingerprint(first))
        for version in range(1, versions[-1] + 1):
            roles[ROOT] = state._load(ROOT, MetaFile(version))
        roles[TIMESTAMP] = state._load(TIMESTAMP, None)
        roles[SNAPSHOT] = state._load(SNAPSHOT, roles[TIMESTAMP].signed.snapshot_meta)
        listed = {name.removesuffix(".json"): one for name, one in roles[SNAPSHOT].signed.meta.items()}
        for role in sorted(listed, key=lambda role: role != TARGETS):
            roles[role] = state._load(role, listed[role])
        return state

    def _load(self, role: str, listed: MetaFile | None) -> Metadata[Any]:
        path = TIMESTAMP_PATH if listed is None else metadata_path(role, listed.version)
        data = self.source.read(path, METADATA_BYTES_MAX)
        try:
            metadata = Metadata[Any].from_bytes(data)
            if listed is not None:
                listed.verify_length_and_hashes(data)
                if metadata.signed.version != listed.version:
                    raise exceptions.BadVersionNumberError(f"it has version {metadata.signed.version}")
            for delegator in self.after({role: metadata}).delegators(role, before=self):
                delegator.verify_delegate(role, metadata.signed_bytes, metadata.signatures)
        except (exceptions.RepositoryError, ValueError, AttributeError) as error:
            raise FleetError(
                f"{self.folder / path} is not what was signed ({error}). Restore the repository from a copy"
            ) from error
        return metadata

    def after(self, changed: Roles) -> RepositoryState:
        """What it would be with these roles."""
        return RepositoryState(self.folder, {**self.roles, **changed}, self.first_root)

    @property
    def publication(self) -> int:
        """The version of the timestamp."""
        return int(self.roles[TIMESTAMP].signed.version)

    @property
    def groups(self) -> list[str]:
        """By name."""
        return sorted(role.removeprefix(GROUP_PREFIX) for role in self.roles if role.startswith(GROUP_PREFIX))

    def delegator(self, role: str) -> Root | Targets:
        """The role that says which keys sign this one."""
        signed: Root | Targets = self.roles[ROOT if role in TOP_ROLES else TARGETS].signed
        return signed

    def delegators(self, role: str, *, before: RepositoryState) -> list[Root | Targets]:
        """A new root must satisfy the old one too (TUF specification, 5.3.4)."""
        old = [before.delegator(ROOT)] if role == ROOT and ROOT in before.roles else []
        return [*old, self.delegator(role)]

    def keys_of(self, role: str) -> Role:
        """Their ids, and how many must sign."""
        return self.delegator(role).get_delegated_role(role)

    def signatures(self, role: str, *, before: RepositoryState) -> list[VerificationResult]:
        """Who has signed a changed role and who has not, for each of its `delegators`."""
        metadata = self.roles[role]
        return [
            delegator.get_verification_result(role, metadata.signed_bytes, metadata.signatures)
            for delegator in self.delegators(role, before=before)
        ]

    def key_name(self, keyid: str) -> str:
        """As its file was called, or else the start of its id."""
        for role in (ROOT, TARGETS):
            if name := self.roles[role].signed.unrecognized_fields.get(KEY_NAMES_FIELD, {}).get(keyid):
                return str(name)
        return keyid[:8]

    def plan(self, group: str) -> GroupPlan:
        """Raises `FleetError` for a group that is not there."""
        if group_role(group) not in self.roles:
            raise FleetError(
                f"found the group {group!r}, expected one of: {', '.join(self.groups) or 'none yet'}. "
                "`gateway fleet group` makes a new one"
            )
        return self.read(self.roles[group_role(group)].signed.targets[plan_path(group)], GroupPlan)

    def entries(self, kind: Kind, name: str = "", version: str = "") -> list[TargetFile]:
        """Those of manifests, in the order in which they were added."""
        prefix = "".join(f"{part}/" for part in (kind, name, version) if part)
        found = [one for path, one in self.roles[kind].signed.targets.items() if path.startswith(prefix)]
        return sorted(found, key=lambda one: (one.unrecognized_fields.get(ORDER_FIELD, 0), one.path))

    def find(self, kind: Kind, name: str, version: str) -> list[TargetFile]:
        """The entries of one version. Raises `FleetError` where there is none."""
        entries = self.entries(kind, check_name("the name", name), check_name("the version", version))
        if not entries:
            known = dict.fromkeys(
                " ".join(one.path.split("/")[1:3]) for one in self.entries(kind, name) or self.entries(kind)
            )
            raise FleetError(
                f"the repository has no {kind} {name} {version}. "
                f"It has: {', '.join(list(known)[-10:]) or 'none'}. "
                "`gateway fleet add` adds a version"
            )
        return entries

    def manifests(self, kind: Kind, name: str = "", version: str = "") -> Iterator[Manifest]:
        """In the order of `entries`."""
        return (self.read(entry, Manifest) for entry in self.entries(kind, name, version))

    def read(self, entry: TargetFile, shape: type[Record]) -> Record:
        """A plan or manifest, checked against its hash."""
        path = target_path(entry.path, entry.hashes["sha256"])
        data = self.source.read(path, MANIFEST_BYTES_MAX)
        if hashlib.sha256(data).hexdigest() != entry.hashes["sha256"]:
            raise FleetError(
                f"{self.folder / path} is not what was signed. Restore the repository from a copy"
            )
        try:
            return msgspec.json.decode(data, type=shape)
        except msgspec.DecodeError as error:
            raise FleetError(f"{self.folder / path} cannot be read by this release: {error}") from error


def check_name(what: str, name: str) -> str:
    """Of a group, a gateway, a version or what is added. Raises `FleetError`."""
    if not re.match(NAME_PATTERN, name):
        raise FleetError(
            f"found {name[:80]!r} as {what}, expected at most 64 letters, digits and . _ + ~ -, "
            "beginning with a letter or digit"
        )
    return name
