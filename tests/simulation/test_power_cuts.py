"""Power cuts while a member's log is being written. Any part of the unsynced data may survive."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from gateway.cluster.consensus.strategy import Kind, Record
from gateway.cluster.server import log as member_log
from gateway.cluster.server.log import MemberLog, RecoveredRecord
from tests.disk.faulty import Crash, FaultyFileSystem

HERE = Path("/log")
GROUP = 1
LIVES = 12


class Life:
    """One run of a member's log. Command numbers continue across runs."""

    def __init__(self, disk: FaultyFileSystem) -> None:
        self.found: list[RecoveredRecord] = []
        self.log = MemberLog(
            HERE,
            filesystem=disk,
            notify=lambda call: call(),
            wall_ns=lambda: 0,
            carry=lambda: [(GROUP, [Record(Kind.STATE, 0, 1, b"promise")])],
            segment_bytes=3000,
        )
        self.loss = self.log.open(self.found.append)

    def numbers(self) -> list[int]:
        """Return the indexes of the recovered commands."""
        return [entry.record.index for entry in self.found if entry.record.kind == Kind.COMMAND]


@pytest.mark.parametrize("seed", range(40))
def test_recovery_keeps_synced_records_and_drops_those_after_a_gap(seed: int) -> None:
    live(seed)


def test_mutant_that_accepts_records_after_a_gap_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(member_log._Reader, "chain", property(lambda _: None, lambda *_: None), raising=False)
    with pytest.raises(AssertionError):
        live_often()


def live_often() -> None:
    for seed in range(40):
        live(seed)


def live(seed: int) -> None:
    """Write, crash and recover several times on one disk."""
    chance, disk = random.Random(seed), FaultyFileSystem(seed)
    disk.can_reserve = seed % 2 == 0
    synced: list[int] = []
    for _ in range(LIVES):
        life = Life(disk)
        numbers = life.numbers()
        assert life.loss is None, life.loss  # a power cut must not lose acknowledged state
        assert numbers == list(range(1, len(numbers) + 1))
        assert len(numbers) >= len(synced)
        synced = numbers
        try:
            for _ in range(chance.randrange(6)):
                written = list(synced)
                for _ in range(chance.randrange(1, 12)):  # one write, which reaches the disk in parts
                    written.append(len(written) + 1)
                    data = bytes(chance.randrange(200))
                    life.log.append(GROUP, [Record(Kind.COMMAND, written[-1], 1, data)])
                if chance.random() < 0.4:
                    disk.crash_on = "sync"
                assert life.log.writer.step()
                synced = written
        except Crash:
            pass
        disk = disk.after_crash(chance.getrandbits(32))
        disk.can_reserve = seed % 2 == 0
