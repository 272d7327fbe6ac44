"""A simulated user who runs `gateway fleet …` in a folder that contains the repository `repo`."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from pathlib import Path

import click
from click.testing import CliRunner

from gateway.core.errors import GatewayError
from gateway.fleet.cli.group import fleet
from gateway.fleet.repository.editor import read_pending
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
        """Run a command and return its output.

        `approve` without `--code` or `--unpack` confirms the first pending change.
        """
        args = shlex.split(line)
        if args[0] == "approve" and not {"--code", "--unpack"} & set(args):
            args += ["--code", self.codes()[0]]
        return CliRunner().invoke(fleet, args, catch_exceptions=False, standalone_mode=False).output

    def run_failing(self, line: str) -> str:
        """Run a command that must fail, and return its error message.

        Check that the publication is unchanged.
        """
        timestamp = self.folder / "repo/metadata/timestamp.json"
        before = timestamp.exists() and timestamp.read_bytes()
        error = CliRunner().invoke(fleet, shlex.split(line), standalone_mode=False).exception
        assert isinstance(error, GatewayError | click.UsageError), repr(error)
        assert before == (timestamp.exists() and timestamp.read_bytes())
        return error.format_message() if isinstance(error, click.UsageError) else str(error)

    def codes(self) -> list[str]:
        return [change.code for change in read_pending(RepositoryState.load(self.folder / "repo"))]

    def write(self, files: Mapping[str, str | bytes]) -> None:
        write_folder(
            {path: data.encode() if isinstance(data, str) else data for path, data in files.items()},
            self.folder,
        )

    def move_key(self, name: str, folder: str) -> None:
        """Move the key `name` out of the key directory into `folder`, as if to another machine."""
        (self.folder / folder).mkdir(exist_ok=True)
        for file in self.keys.glob(f"{name}.*"):
            file.rename(self.folder / folder / file.name)

    def gateway(self, group: str = "plants") -> TrustingGateway:
        """Return a gateway that has joined with the first root."""
        root = (self.folder / "repo/metadata/1.root.json").read_bytes()
        return TrustingGateway(self.folder / f"trust-{group}", root, group=group, now_ms=self.now_ms)

    def write_members(self, groups: Mapping[str, str], shut_out: str = "") -> dict[str, bytes]:
        """Write `members.json` from a mapping of gateway to group. Return the gateways' private keys."""
        keys = {gateway: make_decryption_key() for gateway in groups}
        members = [
            {
                "gateway": name,
                "group": groups[name],
                "signing_key": "",
                "encryption_key": public,
                "is_shut_out": name == shut_out,
            }
            for name, (_, public) in keys.items()
        ]
        self.write({"members.json": json.dumps(members)})
        return {gateway: private for gateway, (private, _) in keys.items()}
