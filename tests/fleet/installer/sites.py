"""The folders of a gateway that has joined a signed repository, with helpers that act as its agent."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import msgspec

from gateway.fleet.identity import Identity
from gateway.fleet.joining import join
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Update
from gateway.fleet.rollout import Policy
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest
from tests.firmware_bridge.agent_rig import run_imgtool
from tests.fleet.repositories import Files, SignedRepository

MAP = """\
map:
  driver: modbus
  maker: Acme
  model: Meter
  sources: [{{title: List of registers, address: "https://acme.example/meter.pdf"}}]
  checked: one source
template:
  tags:
    power: {{at: "hr:{address}", type: uint16}}
"""


class JoinedSite:
    """The gateway `gw` in the group `plants`."""

    def __init__(
        self, locations: Locations, repository: SignedRepository, *, url: str = "https://fleet.example"
    ) -> None:
        self.locations, self.repository = locations, repository
        locations.state.mkdir(parents=True, exist_ok=True)
        self.member = join(locations, Identity(gateway="gw", group="plants", url=url), root=repository.root)

    def offer(
        self, kind: Kind, name: str, version: str, files: Path | Files, policy: Policy, **fields: Any
    ) -> int:
        """Publish and download an update, and request its installation. Return the roll-out number."""
        rollout = self.repository.roll_out(kind, name, version, files, policy=policy, **fields)
        self.fetch()
        self.write_request("install", rollout.number)
        return rollout.number

    def fetch(self) -> None:
        shutil.copytree(self.repository.folder, self.locations.inbox, dirs_exist_ok=True)

    def write_request(self, action: Any, rollout: int = 0, **fields: Any) -> None:
        request = InstallRequest(action=action, rollout=rollout, **fields)
        new = self.locations.request.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(request))
        new.replace(self.locations.request)

    def status(self) -> InstallerStatus:
        path = self.locations.installer_status
        return (
            msgspec.json.decode(path.read_bytes(), type=InstallerStatus)
            if path.exists()
            else InstallerStatus()
        )

    def update(self, rollout: int) -> Update:
        [update] = [entry for entry in self.status().updates if entry.rollout == rollout]
        return update

    def installed(self) -> list[str]:
        return sorted(f"{entry.kind} {entry.name} {entry.version}" for entry in self.status().installed)


class ImageMaker:
    """Signs firmware with imgtool."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self._folder = folder
        run_imgtool("keygen", "--key", folder / "key.pem", "--type", "ed25519")
        run_imgtool(
            "getpub", "--key", folder / "key.pem", "--encoding", "pem", "--output", folder / "public.pem"
        )
        self.public = (folder / "public.pem").read_bytes()

    def image(self, version: str) -> bytes:
        program, image = self._folder / "in.bin", self._folder / "out.bin"
        program.write_bytes(version.encode() * 300)
        size = ("--header-size", 32, "--pad-header", "--slot-size", 65_536)
        run_imgtool("sign", "--key", self._folder / "key.pem", "--version", version, *size, program, image)
        return image.read_bytes()
