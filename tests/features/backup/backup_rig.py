"""Gateways with a configuration and a journal to back up and restore."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from gateway.core.batch import Batch
from gateway.core.point import Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup.restore import Restored, restore
from gateway.features.backup.save import Saved, save
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.journal import Journal, WriteMode
from gateway.pipeline.journal.settings import JournalSettings
from tests.pipeline.journal.support import LAYOUT, ManualClock

NOW_NS = 1_700_000_100 * 1_000_000_000
CONFIG = """\
version: 1
gateway: {name: gw}
include: [devices/*.yaml, ../shared/common.yaml]
uplinks:
  broker:
    {kind: mqtt, url: "mqtts://broker.example", username: gw, password_file: secrets/password, ca: ca.pem}
"""


class Box:
    """A gateway's configuration and state directories, which `fill` populates with a real journal."""

    def __init__(self, folder: Path) -> None:
        self.config = folder / "config"
        self.state = folder / "state"

    def fill(self, *, batches: int = 40) -> None:
        files = {
            "gateway.yaml": CONFIG,
            "devices/a.yaml": "devices: {}\n",
            "maps/inverter.yaml": "nobody: reads this\n",
            "ca.pem": "-----BEGIN CERTIFICATE-----\n",
            "both.pem": "-----BEGIN CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----\n",
            "secrets/password": "hunter2\n",
            "from-windows.PFX": "a key in another wrapping",
            ".git/config": "of no use",
        }
        for name, text in files.items():
            path = self.config / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        (self.config.parent / "shared").mkdir()
        (self.config.parent / "shared/common.yaml").write_text("scan: {fast: 100ms}\n")
        (self.config / "secrets/password").chmod(0o600)
        journal = open_journal(self.state)
        cursor = journal.cursor("c", lane=Priority.NORMAL, streams=frozenset("a"), **BOUNDS)
        for seq in range(1, batches + 1):
            journal.append(batch(journal.epoch, seq), lane=Priority.NORMAL, stream="a")
            journal.commit()
        cursor.acknowledge((journal.epoch, 0), (journal.epoch, 5))
        journal.close()
        (self.state / "audit").mkdir()
        (self.state / "audit/commands-000001.jsonl").write_text('{"id": "7"}\n')

    def save(self, file: Path, **options: Any) -> Saved:
        options = {"with_secrets": False, "wall_ns": lambda: NOW_NS, **options}
        return save(file, config=self.config, state=self.state, version="1", **options)

    def restore(self, file: Path, *, force: bool = False, now_ns: int = NOW_NS) -> Any:
        return restore(file, config=self.config, state=self.state, force=force, wall_ns=lambda: now_ns)


BOUNDS: dict[str, Any] = {"keep_ns": 10**18, "max_bytes": 10**7, "full": OverflowPolicy.DROP_OLDEST}


def open_journal(state: Path, *, first_epoch: int = 1000) -> Journal:
    journal = Journal(
        state / "journal", filesystem=RealFileSystem(), lanes=(Priority.NORMAL,), config_version="v",
        notify=lambda call: call(), clock=ManualClock(), boot_id="b", writing=WriteMode.CALLER,
        settings=JournalSettings(segment_bytes=1600), first_epoch=first_epoch,
    )  # fmt: skip
    journal.open()
    return journal


def batch(epoch: int, seq: int) -> Batch:
    return Batch(layout=LAYOUT, values=(seq, -seq), received_ns=seq, monotonic_ns=seq, epoch=epoch, seq=seq)


def seqs(state: Path) -> list[int]:
    """Return the sequence numbers of the records after the cursor, read from a copy of the state."""
    scratch = state.with_name("scratch")
    shutil.rmtree(scratch, ignore_errors=True)
    shutil.copytree(state, scratch)
    journal = open_journal(scratch)
    cursor = journal.cursor("c", lane=Priority.NORMAL, streams=frozenset("a"), **BOUNDS)
    reader = journal.reader(cursor, cursor.low)
    numbers: list[int] = []
    while not reader.is_at_end:
        numbers += [record.position[1] for record in reader.read()]
    reader.close()
    journal.close()
    return numbers


def tree(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in sorted(directory.rglob("*"))
        if path.is_file() and path.name != "lock"
    }


MINIMAL_CONFIG = "version: 1\ngateway: {name: gw}\nhttp: {listen: '127.0.0.1:0'}\n"
BROKER = (
    MINIMAL_CONFIG
    + "uplinks: {up: {kind: mqtt, url: 'mqtt://127.0.0.1:1', username: gw, password_file: '%s'}}\n"
)


class Machine:
    """A gateway's directories, with a minimal configuration and stub state files."""

    def __init__(self, base_dir: Path) -> None:
        self.base_dir, self.config, self.state = base_dir, base_dir / "config", base_dir / "state"
        self.write({"config/gateway.yaml": MINIMAL_CONFIG, "state/journal/x": "", "state/audit/a.jsonl": ""})

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.base_dir / name).parent.mkdir(parents=True, exist_ok=True)
            (self.base_dir / name).write_text(text)

    def read(self, *names: str) -> dict[str, str]:
        return {name: (self.base_dir / name).read_text() for name in names}

    def files(self) -> dict[Path, bytes]:
        return {
            path: path.read_bytes()
            for path in self.base_dir.rglob("*")
            if path.is_file() and path.name != "lock"
        }

    def save(self, *, with_secrets: bool = False) -> Path:
        file = self.base_dir.with_suffix(".backup")
        save(file, config=self.config, state=self.state, with_secrets=with_secrets, version="1")
        return file

    def restore(self, file: Path, **options: Any) -> Restored:
        return restore(file, config=self.config, state=self.state, force=True, **options)
