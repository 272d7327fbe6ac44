"""Somebody who types `gateway fleet …` in a folder that has the repository `repo`."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from pathlib import Path

import click
from click.testing import CliRunner

from gateway.core.errors import GatewayError
from gateway.fleet.cli.group import fleet
from gateway.fleet.repository.editor import read_waiting
from gateway.fleet.repository.inputs import write_folder
from gateway.fleet.repository.state import RepositoryState
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.configurations import make_decryption_key
from tests.fleet.trust.gateways import TODAY_MS, TrustingGateway

MAP = (Path(__file__).parents[3] / "translation_maps/modbus/moxa-iologik-e1212.yaml").read_bytes()


class Engineer:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.keys = folder / "home/.config/edge-gateway/fleet-keys/repo"
        self.source = FolderSource(folder / "repo")
        self.now_ms = TODAY_MS

    def run(self, line: str) -> str:
        """What it prints. `approve` without options of its own confirms the first change that waits."""
        words = shlex.split(line)
        if words[0] == "approve" and not {"--code", "--unpack"} & set(words):
            words += ["--code", self.codes()[0]]
        return CliRunner().invoke(fleet, words, catch_exceptions=False, standalone_mode=False).output

    def refusal(self, line: str) -> str:
        """Why it is refused. The publication must be the same afterwards."""
        timestamp = self.folder / "repo/metadata/timestamp.json"
        before = timestamp.exists() and timestamp.read_bytes()
        found = CliRunner().invoke(fleet, shlex.split(line), standalone_mode=False).exception
        assert isinstance(found, GatewayError | click.UsageError), repr(found)
        assert before == (timestamp.exists() and timestamp.read_bytes())
        return found.format_message() if isinstance(found, click.UsageError) else str(found)

    def codes(self) -> list[str]:
        return [change.code for change in read_waiting(RepositoryState.load(self.folder / "repo"))]

    def write(self, files: Mapping[str, str | bytes]) -> None:
        write_folder(
            {path: one.encode() if isinstance(one, str) else one for path, one in files.items()}, self.folder
        )

    def hand_over(self, name: str, folder: str) -> None:
        """A key leaves this machine."""
        (self.folder / folder).mkdir(exist_ok=True)
        for file in self.keys.glob(f"{name}.*"):
            file.rename(self.folder / folder / file.name)

    def gateway(self, group: str = "plants") -> TrustingGateway:
        """One that has joined with the first root."""
        root = (self.folder / "repo/metadata/1.root.json").read_bytes()
        return TrustingGateway(self.folder / f"trust-{group}", root, group=group, now_ms=self.now_ms)

    def write_members(self, groups: Mapping[str, str], shut_out: str = "") -> dict[str, bytes]:
        """`members.json`, from the group of each gateway. Returns their private keys."""
        keys = {gateway: make_decryption_key() for gateway in groups}
        members = [
            {
                "gateway": one,
                "group": groups[one],
                "signing_key": "",
                "encryption_key": public,
                "is_shut_out": one == shut_out,
            }
            for one, (_, public) in keys.items()
        ]
        self.write({"members.json": json.dumps(members)})
        return {gateway: private for gateway, (private, _) in keys.items()}
