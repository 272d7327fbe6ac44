"""Objects survive the replacement of members, and the simulation notices code that would lose them."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from contextlib import nullcontext

import pytest

from gateway.cluster.embedded import object_copies
from gateway.cluster.settings.storage import StorageSection
from gateway.cluster.storage.api.removal import MoveProgress
from gateway.cluster.storage.components import object_warnings
from gateway.cluster.storage.objects.census import REFRESH_S
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import ChunkHolder, Members, rank
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.objects.repair import Repair
from tests.simulation.object_machines import simulated_surroundings
from tests.simulation.object_schedule import LAG_S, Schedule, simulate, try_seed
from tests.support.seeds import sample
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 100), marks=pytest.mark.long)])
def test_acknowledged_objects_survive_as_many_failures_as_the_status_promised(seeds):
    events = sum(map(simulate, seeds), Counter())
    assert events["replaced"], events
    assert events["destroyed"], events
    assert events["freed"], events
    assert events["stored"] + events["deleted"] > 10 * len(seeds), events


def test_a_request_that_times_out_after_a_restart_does_not_hide_the_member():
    assert try_seed(100_008) is None


def test_a_member_with_a_damaged_copy_and_a_full_disk_serves_the_object():
    assert try_seed(202_946_079) is None


def test_a_commit_that_a_removal_overtakes_leaves_no_object_without_chunks():
    assert try_seed(74) is None


def test_a_damaged_copy_on_a_full_disk_is_not_counted_after_a_restart():
    assert try_seed(202_946_076) is None


def test_a_member_that_has_just_joined_is_asked_before_a_chunk_is_freed():
    assert try_seed(5057) is None


def test_a_commit_at_a_member_that_was_just_removed_keeps_its_chunk():
    assert try_seed(5355) is None


def on_an_idle_cluster(story):
    """Run `story(schedule)` once three members have counted the two copies of some objects."""
    schedule = Schedule(0)
    schedule.section = StorageSection()

    async def main():
        for _ in range(3):
            schedule.add()
        await asyncio.sleep(10)
        for number in range(6):
            await schedule.upload(f"pictures/{number}")
        await asyncio.sleep(2 * REFRESH_S)
        assert len(schedule.stored) == 6
        assert schedule.status(schedule.machines[1]).survives == 1
        await story(schedule)
        for machine in schedule.running():
            await machine.stop()

    with simulated_surroundings(schedule.machines, schedule.chance):
        run(main())


def test_chunk_files_that_vanish_from_an_idle_member_are_counted_and_replaced():
    async def story(schedule):
        for machine in schedule.running():
            machine.disk.is_full = True  # delays the repair
        schedule.machines[3].disk.chunks.clear()
        await asyncio.sleep(REFRESH_S + LAG_S)
        assert [schedule.status(machine).survives for machine in schedule.running()] == [0, 0, 0]
        for machine in schedule.running():
            machine.disk.is_full = False
        await schedule.check_end()

    on_an_idle_cluster(story)


def test_the_status_says_that_repair_waits_for_a_stopped_member():
    async def story(schedule):
        await schedule.machines[3].stop()
        await asyncio.sleep(20)
        waiting = "it waits up to 60 minutes for member 3 to return"
        assert schedule.status(schedule.machines[1]).objects.trouble == waiting
        assert waiting in "".join(object_warnings(schedule.machines[1].report))

    on_an_idle_cluster(story)


def test_a_damaged_copy_that_could_not_be_replaced_is_not_counted_after_a_restart():
    promises = []

    async def story(schedule):
        stored = schedule.stored["pictures/0"]
        damaged, intact = (schedule.machines[number] for number in sorted(schedule.holders(stored)))
        await intact.stop()
        damaged.disk.chunks[stored.digest] = b"damaged"
        await damaged.objects.replicas.check_copy(stored.digest)
        await damaged.stop()
        schedule.start(damaged)
        schedule.start(intact)
        await asyncio.sleep(30)
        promises.append((schedule.status(intact).survives, len(schedule.holders(stored))))

    on_an_idle_cluster(story)
    [(failures, copies)] = promises
    assert failures < copies


def test_a_removal_hands_over_a_chunk_whose_other_copy_is_damaged_unnoticed():
    async def story(schedule):
        stored = schedule.stored["pictures/0"]
        leaving, staying = sorted(schedule.holders(stored))
        schedule.machines[staying].disk.chunks[stored.digest] = b"damaged"
        while not (progress := await schedule.machines[1].move_chunks(leaving)).is_done:
            assert not progress.error
        assert schedule.holders(stored) - {leaving}

    on_an_idle_cluster(story)


def test_a_removal_fails_if_the_copies_cannot_be_read_back():
    async def story(schedule):
        stored = schedule.stored["pictures/0"]
        leaving = min(schedule.holders(stored))
        for number in {1, 2, 3} - {leaving}:
            disk = schedule.machines[number].disk
            disk.chunks.pop(stored.digest, None)
            disk.keep = lambda *_: None
        while not (progress := await schedule.machines[1].move_chunks(leaving)).error:
            assert not progress.is_done
        assert "cannot be read back" in progress.error

    on_an_idle_cluster(story)


@pytest.mark.parametrize("are_others_damaged", [False, True])
def test_a_surplus_copy_is_removed_only_if_the_others_are_intact(are_others_damaged):
    async def story(schedule):
        stored = schedule.stored["pictures/0"]
        last = max(schedule.running(), key=lambda machine: rank(stored.digest, str(machine.number)))
        for machine in schedule.running():
            is_damaged = are_others_damaged and machine is not last
            machine.disk.chunks[stored.digest] = b"damaged" if is_damaged else stored.content
        last.disk.age_s = lambda *_, **__: math.inf
        await last.objects.upkeep._remove_surplus({stored.digest})
        assert (stored.digest in last.disk.chunks) == are_others_damaged

    on_an_idle_cluster(story)


async def do_nothing(*_arguments, **_options):
    return MoveProgress(is_done=True)


async def nothing_needed(*_arguments):
    return set()


MUTANTS = {
    "other members are not asked": (ChunkHolder, "needs", nothing_needed, "was freed"),
    "receipts promise nothing": (ChunkNeeds, "promise", lambda *_: None, "an upload needs"),
    "calls hold nothing": (ChunkNeeds, "holding", lambda *_: nullcontext(), "was freed"),
    "nothing is freed": (ChunkDisk, "free", do_nothing, "not freed"),
    "the status counts only votes": (object_copies, "with_object_copies", lambda view, _: view, "promises"),
    "nothing is repaired": (Repair, "repair", do_nothing, "all its copies"),
    "a removal moves nothing": (Repair, "move_from", do_nothing, "lost"),
    "uploads ignore a removal": (Members, "leaving", lambda _: frozenset(), "lost"),
    "a removed member is remembered": (
        Members,
        "includes",
        lambda *_: True,
        "health is clean|all its copies",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("mutant", sample(MUTANTS, every=5))
def test_the_law_fails_for_faulty_code(mutant, monkeypatch):
    owner, name, replacement, violation = MUTANTS[mutant]
    monkeypatch.setattr(owner, name, replacement)
    with pytest.raises(AssertionError, match=violation):
        list(map(simulate, (0, 122, 17, *range(10, 30))))  # one of the first three is usually enough


@pytest.mark.slow
def test_a_seed_repeats_exactly():
    assert simulate(5) == simulate(5)
    assert try_seed(5) is None
