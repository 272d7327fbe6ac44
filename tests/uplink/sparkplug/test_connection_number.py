"""bdSeq across restarts, power cuts and disk failures."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from gateway.uplink.sparkplug.bd_seq import BdSeqCounter
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.support.virtual_time import run

PATH = Path("/state/sparkplug/plant")


async def at_once(work: Callable[[], object]) -> object:
    return work()


def number_on(disk: FaultyFileSystem) -> BdSeqCounter:
    return BdSeqCounter(PATH, filesystem=disk, run_in_thread=at_once)


async def connections(number: BdSeqCounter, count: int) -> list[int]:
    numbers = []
    for _ in range(count):
        await number.reserve()
        await number.reserve()  # a failed connection attempt
        numbers.append(number.consume())
    return numbers


def test_each_connection_has_the_next_number_also_after_a_restart() -> None:
    async def main() -> None:
        disk = FaultyFileSystem()
        disk.make_directory(PATH.parent.parent)
        assert await connections(number_on(disk), 2) == [0, 1]
        assert await connections(number_on(disk), 255) == [*range(2, 256), 0]

    run(main())


def test_number_is_never_reused_after_a_power_cut() -> None:
    async def main() -> None:
        for moment in range(1, 60):
            disk = FaultyFileSystem(seed=moment)
            disk.make_directory(PATH.parent.parent)
            disk.crash_at = len(disk.operations) + moment
            number, numbers = number_on(disk), []
            try:
                for _ in range(10):
                    numbers += await connections(number, 1)
            except Crash:
                pass
            (after,) = await connections(number_on(disk.after_crash(moment)), 1)
            before = numbers[-1] if numbers else -1
            assert before < after <= before + 2

    run(main())


def test_disk_failure_does_not_block_connecting() -> None:
    async def main() -> None:
        disk = FaultyFileSystem()
        disk.make_directory(PATH.parent.parent)
        number = number_on(disk)
        assert await connections(number, 2) == [0, 1]
        disk.write_error = 5  # EIO
        assert await connections(number, 2) == [2, 3]

    run(main())
