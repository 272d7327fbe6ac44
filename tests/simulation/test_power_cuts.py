"""The power goes while a member's log is written: any part of what was not synced may be there."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from gateway.cluster import log as member_log
from gateway.cluster.consensus.strategy import Kind, Record
from gateway.cluster.log import Found, MemberLog
from tests.disk.faulty import Crash, FaultyFileSystem

HERE = Path("/log")
GROUP = 1
LIVES = 12


class Life:
    """One run of a member's log. Commands are numbered through all lives."""

    def __init__(self, disk: FaultyFileSystem) -> None:
        self.found: list[Found] = []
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
        """Of the commands that it goes on from."""
        return [one.record.index for one in self.found if one.record.kind == Kind.COMMAND]


@pytest.mark.parametrize("seed", range(40))
def test_a_member_goes_on_from_all_that_was_synced_and_nothing_behind_a_hole(seed: int) -> None:
    live(seed)


def test_whoever_believes_what_stands_behind_a_hole_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(member_log._Reader, "chain", property(lambda _: None, lambda *_: None), raising=False)
    with pytest.raises(AssertionError):
        live_often()


def live_often() -> None:
    for seed in range(40):
        live(seed)


def live(seed: int) -> None:
    """Several lives on one disk."""
    chance, disk = random.Random(seed), FaultyFileSystem(seed)
    disk.can_reserve = seed % 2 == 0
    synced: list[int] = []
    for _ in range(LIVES):
        life = Life(disk)
        numbers = life.numbers()
        assert life.loss is None, life.loss  # a power cut is no loss of what was promised
        assert numbers == list(range(1, len(numbers) + 1))
        assert len(numbers) >= len(synced)
        synced = numbers
        try:
            for _ in range(chance.randrange(6)):
                written = list(synced)
                for _ in range(chance.randrange(1, 12)):  # one write: in pieces on the disk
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
