"""Modify a test repository as an attacker could who has its folder and some of its keys."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
from securesystemslib.signer import CryptoSigner, Signer
from tuf.api.metadata import Metadata, MetaFile, TargetFile

from gateway.fleet.repository.inputs import write_folder
from gateway.fleet.repository.keys import KeyRing, read_public
from gateway.fleet.repository.state import RepositoryState
from gateway.fleet.trust.layout import TIMESTAMP_PATH, metadata_path, target_path
from tests.fleet.repositories import SignedRepository, no_secret


class Forger:
    """Signs with the stolen keys. For any other key, it signs with a new key under the original key ID."""

    def __init__(self, repository: SignedRepository, stolen: Sequence[str]) -> None:
        self.folder = repository.folder
        self.state = RepositoryState.load(repository.folder)
        ring = KeyRing([repository.keys], no_secret)
        keyids = [read_public(repository.keys / f"{name}.pub").key.keyid for name in stolen]
        self._stolen: dict[str, Signer] = {keyid: ring.signer(keyid) for keyid in keyids}

    def change(self, role: str, edit: Callable[[Any], object] = lambda _: None) -> None:
        """Write the next version of `role`, and of the roles that list it."""
        metadata = self.state.roles[role]
        keyids = list(self.state.keys_of(role).keyids)
        metadata.signed.version += 1
        edit(metadata.signed)
        for keyid in keyids:
            signer = self._stolen.get(keyid) or CryptoSigner.generate_ed25519(keyid)
            metadata.signatures[keyid] = signer.sign(metadata.signed_bytes)
        self.write(role, metadata)

    def write(self, role: str, metadata: Metadata) -> None:
        data, version = metadata.to_bytes(), metadata.signed.version
        write_folder(
            {TIMESTAMP_PATH if role == "timestamp" else metadata_path(role, version): data}, self.folder
        )
        listed = MetaFile.from_data(version, data, ["sha256"])
        if role == "snapshot":
            self.change("timestamp", lambda timestamp: setattr(timestamp, "snapshot_meta", listed))
        elif role not in {"root", "timestamp"}:
            self.change("snapshot", lambda snapshot: snapshot.meta.update({f"{role}.json": listed}))

    def put(self, role: str, name: str, record: object) -> str:
        """Add a target to `role` and return its hash."""
        data = msgspec.json.encode(record)
        entry = TargetFile.from_data(name, data, ["sha256"])
        write_folder({target_path(name, entry.hashes["sha256"]): data}, self.folder)
        self.change(role, lambda signed: signed.targets.update({name: entry}))
        return entry.hashes["sha256"]

    def change_rollout(self, group: str, **fields: Any) -> None:
        """Change fields of the first roll-out of `group`."""
        plan = self.state.plan(group)
        rollouts = (msgspec.structs.replace(plan.rollouts[0], **fields),)
        self.put(f"group-{group}", f"groups/{group}.json", msgspec.structs.replace(plan, rollouts=rollouts))
