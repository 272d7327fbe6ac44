"""Real signed repositories for tests, made by the code behind `gateway fleet`.

    repository = SignedRepository(tmp_path / "repository")
    repository.add("maps", "meters", "1.4", {"meter.yaml": b"…"})  # or a folder
    rollout = repository.publish("maps", "meters", "1.4", to="plants", policy=Policy(watch_s=1))
    reset_trust(trust, repository.root)
    verify(repository.source, trust, group="plants", …)

Nothing that is added is checked, so a test can publish what `gateway fleet add` would refuse.
"""

from __future__ import annotations

import copy
import shutil
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from gateway.fleet.content.packing import write_piece
from gateway.fleet.manifest import Kind, Manifest
from gateway.fleet.repository import plans, roles, versions
from gateway.fleet.repository.editor import Editor, editing
from gateway.fleet.repository.keys import KeyRing, make_key, read_public
from gateway.fleet.rollout import Policy, Rollout
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.configurations import pack_configuration
from gateway.fleet.trust.verified import Verified
from gateway.fleet.trust.verify import reset_trust, verify

Files = Mapping[str, bytes | str]
IMMEDIATE_POLICY = Policy()


def no_secret(file: Path) -> str:
    raise AssertionError(f"{file} has no passphrase")


class SignedRepository:
    """A signed repository with its keys in a sibling directory.

    `now_ms` is the timestamp of the next signature. A test may set it.
    """

    def __init__(self, folder: Path, *, now_ms: int | None = None) -> None:
        self._set_folder(folder)
        self.now_ms = time.time_ns() // 1_000_000 if now_ms is None else now_ms
        roles.create_repository(folder, self.keys, now_ms=self.now_ms)
        self.root = (folder / "metadata/1.root.json").read_bytes()

    def _set_folder(self, folder: Path) -> None:
        self.folder = folder
        self.keys = folder.with_name(f"{folder.name}-keys")
        self.approver_keys = folder.with_name(f"{folder.name}-approver")
        self.source = FolderSource(folder)

    def copy(self, folder: Path) -> SignedRepository:
        """Copy the repository and all its keys except the approver's.

        This is faster than creating a new one.
        """
        other = copy.copy(self)
        other._set_folder(folder)
        shutil.copytree(self.folder, other.folder)
        shutil.copytree(self.keys, other.keys)
        return other

    def editing(self, *keys: Path) -> AbstractContextManager[Editor]:
        """Open an `Editor`, for operations that have no method in this class."""
        return editing(self.folder, KeyRing(keys or [self.keys], no_secret), self.now_ms)

    def add(self, kind: Kind, name: str, version: str, files: Path | Files, **fields: Any) -> Manifest:
        """Add a version. `fields` are `Manifest` fields, such as `needs`.

        A configuration is added unencrypted, for all gateways.
        """
        if kind == "configuration":
            return self.add_configuration(name, version, files, **fields)
        with tempfile.TemporaryDirectory() as work, self.editing() as editor:
            if not isinstance(files, Path):
                for path, data in _as_bytes(files).items():
                    (Path(work) / path).parent.mkdir(parents=True, exist_ok=True)
                    (Path(work) / path).write_bytes(data)
            manifest = Manifest(kind=kind, name=name, version=version, **fields)
            return versions.add_folder(editor, manifest, files if isinstance(files, Path) else Path(work))[0]

    def add_configuration(
        self,
        name: str,
        version: str,
        files: Path | Files,
        *,
        encrypt_for: Mapping[str, str] = {},
        **fields: Any,
    ) -> Manifest:
        """Add a configuration version.

        `encrypt_for` maps gateway names to public keys. If it is given, only those gateways receive the
        configuration.
        """
        contents = _as_bytes(files)
        per_gateway = {
            gateway: write_piece(self.folder, pack_configuration(contents, gateway=gateway, public_key=key))
            for gateway, key in encrypt_for.items()
        }
        for_all = None if per_gateway else write_piece(self.folder, pack_configuration(contents))
        return self.add_manifest(
            Manifest(
                kind="configuration",
                name=name,
                version=version,
                configuration=for_all,
                configurations=per_gateway,
                **fields,
            )
        )

    def add_manifest(self, manifest: Manifest) -> Manifest:
        """Sign and add `manifest` unchanged."""
        with self.editing() as editor:
            versions.add_manifest(editor, manifest)
        return manifest

    def publish(
        self,
        kind: Kind,
        name: str,
        version: str,
        *,
        to: str | Sequence[str] = "plants",
        policy: Policy = IMMEDIATE_POLICY,
    ) -> Rollout:
        """Publish a version to the groups in `to`, creating any that do not exist."""
        groups = [to] if isinstance(to, str) else to
        with self.editing() as editor:
            for group in groups:
                if editor.state.groups and group not in editor.state.groups:
                    roles.set_group(editor, group)
            return plans.publish(editor, kind, name, version, groups=groups, policy=policy, by="tester")[0]

    def roll_out(
        self,
        kind: Kind,
        name: str,
        version: str,
        files: Path | Files,
        *,
        to: str | Sequence[str] = "plants",
        policy: Policy = IMMEDIATE_POLICY,
        **fields: Any,
    ) -> Rollout:
        """Add a version and publish it."""
        self.add(kind, name, version, files, **fields)
        return self.publish(kind, name, version, to=to, policy=policy)

    def require_approval(self, group: str) -> None:
        """Make later publications to `group` wait for `approve`."""
        public = self.approver_keys / "approver.pub"
        if not public.exists():
            make_key(self.approver_keys, "approver")
        with self.editing() as editor:
            roles.set_group(editor, group, [read_public(public)])
        self.approve()

    def approve(self) -> None:
        """Sign all pending changes with the approver's key, which publishes them."""
        with self.editing(self.approver_keys, self.keys) as editor:
            for change in editor.waiting:
                editor.approve(change.code)

    def move(self, gateway: str, *, source: str, destination: str) -> None:
        """Move a gateway to another group, creating that group if necessary."""
        with self.editing() as editor:
            if destination not in editor.state.groups:
                roles.set_group(editor, destination)
            plans.move(editor, [gateway], source=source, destination=destination)

    def renew(self, *names: str) -> None:
        """Create a new publication. `renew("root")` also creates a new root."""
        with self.editing() as editor:
            roles.renew(editor, names)

    def verified_offers(
        self, group: str = "plants", *, machine: str = "x86_64", python: str = "3.11"
    ) -> Verified:
        """Return the verified offers for a gateway that has just joined `group`."""
        with tempfile.TemporaryDirectory() as trust:
            reset_trust(Path(trust), self.root)
            return verify(
                self.source, Path(trust), group=group, machine=machine, python=python, now_ms=self.now_ms
            )


def _as_bytes(files: Path | Files) -> dict[str, bytes]:
    if isinstance(files, Path):
        return {
            file.relative_to(files).as_posix(): file.read_bytes()
            for file in files.rglob("*")
            if file.is_file()
        }
    return {path: data.encode() if isinstance(data, str) else data for path, data in files.items()}
