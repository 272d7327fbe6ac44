"""Real signed repositories for tests, made by the code behind `gateway fleet`.

    repository = SignedRepository(tmp_path / "repository")
    repository.add("maps", "meters", "1.4", {"meter.yaml": b"…"})  # or a folder
    rollout = repository.publish("maps", "meters", "1.4", to="plants", policy=Policy(watch_s=1))
    begin_trust(trust, repository.root)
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
from gateway.fleet.trust.verify import begin_trust, verify

Files = Mapping[str, bytes | str]
AT_ONCE = Policy()


def no_secret(file: Path) -> str:
    raise AssertionError(f"{file} has no passphrase")


class SignedRepository:
    """Its keys lie beside it. `now_ms` is the date of what it signs next: a test may set it."""

    def __init__(self, folder: Path, *, now_ms: int | None = None) -> None:
        self._place_at(folder)
        self.now_ms = time.time_ns() // 1_000_000 if now_ms is None else now_ms
        roles.create_repository(folder, self.keys, now_ms=self.now_ms)
        self.root = (folder / "metadata/1.root.json").read_bytes()

    def _place_at(self, folder: Path) -> None:
        self.folder = folder
        self.keys = folder.with_name(f"{folder.name}-keys")
        self.approver_keys = folder.with_name(f"{folder.name}-approver")
        self.source = FolderSource(folder)

    def copy(self, folder: Path) -> SignedRepository:
        """With the same keys, but for the approver's. Quicker than a new one."""
        other = copy.copy(self)
        other._place_at(folder)
        shutil.copytree(self.folder, other.folder)
        shutil.copytree(self.keys, other.keys)
        return other

    def editing(self, *keys: Path) -> AbstractContextManager[Editor]:
        """For all that has no method here."""
        return editing(self.folder, KeyRing(keys or [self.keys], no_secret), self.now_ms)

    def add(self, kind: Kind, name: str, version: str, files: Path | Files, **fields: Any) -> Manifest:
        """`fields`: those of `Manifest`, such as `needs`. A configuration is one for all, not encrypted."""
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
        """`encrypt_for`: public keys by gateway. Only these gateways get it then."""
        found = _as_bytes(files)
        own = {
            gateway: write_piece(self.folder, pack_configuration(found, gateway=gateway, public_key=key))
            for gateway, key in encrypt_for.items()
        }
        for_all = None if own else write_piece(self.folder, pack_configuration(found))
        return self.add_manifest(
            Manifest(
                kind="configuration",
                name=name,
                version=version,
                configuration=for_all,
                configurations=own,
                **fields,
            )
        )

    def add_manifest(self, manifest: Manifest) -> Manifest:
        """Sign it as it is."""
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
        policy: Policy = AT_ONCE,
    ) -> Rollout:
        """Groups that are not there are made."""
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
        policy: Policy = AT_ONCE,
        **fields: Any,
    ) -> Rollout:
        """`add` and `publish`."""
        self.add(kind, name, version, files, **fields)
        return self.publish(kind, name, version, to=to, policy=policy)

    def require_approval(self, group: str) -> None:
        """From now on what is published to the group waits for `approve`."""
        public = self.approver_keys / "approver.pub"
        if not public.exists():
            make_key(self.approver_keys, "approver")
        with self.editing() as editor:
            roles.set_group(editor, group, [read_public(public)])
        self.approve()

    def approve(self) -> None:
        """The approver signs all that waits, and it is published."""
        with self.editing(self.approver_keys, self.keys) as editor:
            for change in editor.waiting:
                editor.approve(change.code)

    def move(self, gateway: str, *, source: str, destination: str) -> None:
        """The new group is made where it is not there."""
        with self.editing() as editor:
            if destination not in editor.state.groups:
                roles.set_group(editor, destination)
            plans.move(editor, [gateway], source=source, destination=destination)

    def renew(self, *names: str) -> None:
        """A new publication. `renew("root")` makes a new root."""
        with self.editing() as editor:
            roles.renew(editor, names)

    def verified(self, group: str = "plants", *, machine: str = "x86_64", python: str = "3.11") -> Verified:
        """What a gateway that has just joined is offered."""
        with tempfile.TemporaryDirectory() as trust:
            begin_trust(Path(trust), self.root)
            return verify(
                self.source, Path(trust), group=group, machine=machine, python=python, now_ms=self.now_ms
            )


def _as_bytes(files: Path | Files) -> dict[str, bytes]:
    if isinstance(files, Path):
        return {
            one.relative_to(files).as_posix(): one.read_bytes() for one in files.rglob("*") if one.is_file()
        }
    return {path: data.encode() if isinstance(data, str) else data for path, data in files.items()}
