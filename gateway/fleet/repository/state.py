"""The published roles of a repository, with their signatures verified."""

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
KEY_NAMES_FIELD: Final = "x-key-names"  # field of the root and targets roles: key names by key id
ORDER_FIELD: Final = "x-added-after"  # field of a manifest's entry: the publication that preceded it


class RepositoryState:
    """The roles of one publication, or of a publication with a change applied."""

    def __init__(self, folder: Path, roles: Roles, first_root: str) -> None:
        self.folder: Final = folder
        self.source: Final = FolderSource(folder)
        self.roles: Final = roles
        self.first_root: Final = first_root  # fingerprint of the first root

    @classmethod
    def load(cls, folder: Path) -> RepositoryState:
        """Load and verify a repository.

        Raises `FleetError` for anything that its keys did not sign, so that it cannot be signed by mistake
        later.
        """
        versions = root_versions(folder)
        if not versions:
            raise FleetError(f"{folder} is not a repository: create one with `gateway fleet init`")
        roles: dict[str, Metadata[Any]] = {}
        first = FolderSource(folder).read(metadata_path(ROOT, 1), METADATA_BYTES_MAX)
        state = cls(folder, roles, root_fingerprint(first))
        for version in range(1, versions[-1] + 1):
            roles[ROOT] = state._load(ROOT, MetaFile(version))
        roles[TIMESTAMP] = state._load(TIMESTAMP, None)
        roles[SNAPSHOT] = state._load(SNAPSHOT, roles[TIMESTAMP].signed.snapshot_meta)
        listed = {
            name.removesuffix(".json"): meta_file for name, meta_file in roles[SNAPSHOT].signed.meta.items()
        }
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
                f"{self.folder / path} does not match its signed metadata ({error}). Restore the repository "
                "from a backup"
            ) from error
        return metadata

    def after(self, changed: Roles) -> RepositoryState:
        """Return the state that results from replacing the roles in `changed`."""
        return RepositoryState(self.folder, {**self.roles, **changed}, self.first_root)

    @property
    def publication(self) -> int:
        """The publication number, which is the version of the timestamp role."""
        return int(self.roles[TIMESTAMP].signed.version)

    @property
    def groups(self) -> list[str]:
        """The names of the groups, sorted."""
        return sorted(role.removeprefix(GROUP_PREFIX) for role in self.roles if role.startswith(GROUP_PREFIX))

    def delegator(self, role: str) -> Root | Targets:
        """Return the role that specifies which keys sign `role`."""
        signed: Root | Targets = self.roles[ROOT if role in TOP_ROLES else TARGETS].signed
        return signed

    def delegators(self, role: str, *, before: RepositoryState) -> list[Root | Targets]:
        """Return the roles whose thresholds `role` must meet.

        A new root must also meet the old root's (TUF 5.3.4).
        """
        old = [before.delegator(ROOT)] if role == ROOT and ROOT in before.roles else []
        return [*old, self.delegator(role)]

    def keys_of(self, role: str) -> Role:
        """Return a role's key ids and signature threshold."""
        return self.delegator(role).get_delegated_role(role)

    def signatures(self, role: str, *, before: RepositoryState) -> list[VerificationResult]:
        """Return which keys have and have not signed a changed role, for each of its `delegators`."""
        metadata = self.roles[role]
        return [
            delegator.get_verification_result(role, metadata.signed_bytes, metadata.signatures)
            for delegator in self.delegators(role, before=before)
        ]

    def key_name(self, keyid: str) -> str:
        """Return a key's name, which comes from its file name, or else the start of its id."""
        for role in (ROOT, TARGETS):
            if name := self.roles[role].signed.unrecognized_fields.get(KEY_NAMES_FIELD, {}).get(keyid):
                return str(name)
        return keyid[:8]

    def plan(self, group: str) -> GroupPlan:
        """Return a group's plan. Raises `FleetError` if the group does not exist."""
        if group_role(group) not in self.roles:
            raise FleetError(
                f"found the group {group!r}, expected one of: {', '.join(self.groups) or 'none yet'}. Create "
                "a new one with `gateway fleet group`"
            )
        return self.read(self.roles[group_role(group)].signed.targets[plan_path(group)], GroupPlan)

    def entries(self, kind: Kind, name: str = "", version: str = "") -> list[TargetFile]:
        """Return the target entries of the matching manifests, in the order in which they were added."""
        prefix = "".join(f"{part}/" for part in (kind, name, version) if part)
        matches = [
            entry for path, entry in self.roles[kind].signed.targets.items() if path.startswith(prefix)
        ]
        return sorted(matches, key=lambda entry: (entry.unrecognized_fields.get(ORDER_FIELD, 0), entry.path))

    def find(self, kind: Kind, name: str, version: str) -> list[TargetFile]:
        """Return the target entries of one version. Raises `FleetError` if there are none."""
        entries = self.entries(kind, check_name("the name", name), check_name("the version", version))
        if not entries:
            available = dict.fromkeys(
                " ".join(entry.path.split("/")[1:3])
                for entry in self.entries(kind, name) or self.entries(kind)
            )
            raise FleetError(
                f"the repository has no {kind} {name} {version}. "
                f"Available: {', '.join(list(available)[-10:]) or 'none'}. Add a version with `gateway "
                "fleet add`"
            )
        return entries

    def manifests(self, kind: Kind, name: str = "", version: str = "") -> Iterator[Manifest]:
        """Return the matching manifests, in the order of `entries`."""
        return (self.read(entry, Manifest) for entry in self.entries(kind, name, version))

    def read(self, entry: TargetFile, shape: type[Record]) -> Record:
        """Read a plan or manifest and verify it against its hash."""
        path = target_path(entry.path, entry.hashes["sha256"])
        data = self.source.read(path, MANIFEST_BYTES_MAX)
        if hashlib.sha256(data).hexdigest() != entry.hashes["sha256"]:
            raise FleetError(
                f"{self.folder / path} does not match its signed hash. Restore the repository from a backup"
            )
        try:
            return msgspec.json.decode(data, type=shape)
        except msgspec.DecodeError as error:
            raise FleetError(f"{self.folder / path} cannot be read by this release: {error}") from error


def check_name(label: str, name: str) -> str:
    """Validate and return the name of a group, gateway, version or update. Raises `FleetError`."""
    if not re.match(NAME_PATTERN, name):
        raise FleetError(
            f"found {name[:80]!r} as {label}, expected at most 64 letters, digits and . _ + ~ -, "
            "beginning with a letter or digit"
        )
    return name
