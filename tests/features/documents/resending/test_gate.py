"""The gate with real HL7 messages and a real store, whose queues the tests deliver by hand."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from gateway.features.documents.operations import DocumentOperationError
from gateway.features.documents.records import LANE, id_text
from gateway.features.documents.resending import gate, versions
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.decisions import (
    BY_ID,
    CORRECTED_FOR,
    CORRECTS,
    LATER_UNKNOWN,
    Overrides,
)
from gateway.features.documents.storage.search import DocumentQuery
from gateway.features.documents.storage.store import Destination
from gateway.features.documents.translation import Translation
from tests.features.documents.resending.lab import MERGE, Lab, hl7, order, result, visit
from tests.features.documents.resending.version_cases import CURRENT, OUTDATED, PARTLY_CURRENT
from tests.features.documents.service_rig import run
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow


@pytest.fixture
def play(tmp_path):
    return lambda work: run(tmp_path, lambda service: work(Lab(service)))


@pytest.mark.parametrize("case", [*OUTDATED, *CURRENT])
def test_what_counts_as_a_later_version(play, case):
    async def work(lab):
        first, *_, last = await lab.deliver(*(OUTDATED | CURRENT)[case], rejects=[0])
        await lab.operations.retry("lab")
        assert await lab.deliver() == ([first] if case in CURRENT else [])
        if case in OUTDATED:
            assert (await lab.reason(first)).endswith(f"in {id_text(last)}; before that: locked")

    play(work)


@pytest.mark.parametrize("case", PARTLY_CURRENT)
def test_a_partly_outdated_message_is_held_and_can_be_replayed_with_its_correction(play, case):
    async def work(lab):
        ids = await lab.deliver(*PARTLY_CURRENT[case], rejects=[0])
        for _ in range(2):
            assert not (await lab.operations.retry("lab")).queued
        assert (await lab.reason(ids[0])).count("other parts are still current") == 1
        await lab.operations.replay("lab", DocumentQuery())
        assert await lab.deliver() == ids

    play(work)


def test_placer_and_filler_numbers_are_linked_by_a_rejected_message(play):
    async def work(lab):
        ids = await lab.deliver(order("NW"), order("SC", "P1|F1"), order("CA", "|F1"), rejects=[0, 1])
        assert [*(await lab.operations.retry("lab")).held] == ids[:2]

    play(work)


def test_a_filler_number_alone_may_mean_the_order_with_only_a_placer_number(play):
    async def work(lab):
        ids = await lab.deliver(order("NW"), order("CA", "|F1"), rejects=[0])
        assert [*(await lab.operations.retry("lab")).held] == ids[:1]

    play(work)


@pytest.mark.parametrize("rejects", [[], [0]])
def test_a_replay_names_the_later_versions_that_a_receiver_must_not_ignore(play, rejects):
    async def work(lab):
        _, later = await lab.deliver(result(), result("C"), rejects=rejects)
        text = (await lab.operations.replay("lab", DocumentQuery())).describe("lab")
        assert text.endswith(f"ends with an earlier version of {id_text(later)}") == bool(rejects)

    play(work)


def test_a_queued_version_counts_until_it_is_rejected(play, monkeypatch):
    monkeypatch.setattr(gate, "BATCH_MAX", 1)

    async def work(lab):
        (first,) = await lab.deliver(result(), rejects=[0])
        second = lab.put(result("C"))
        assert [*(await lab.operations.retry("lab")).held] == [first]
        await lab.operations.retry("lab", (first,), BY_ID)
        assert await lab.deliver(rejects=[0, 1]) == [second, first]
        await lab.operations.retry("lab")
        assert await lab.deliver() == [first, second]

    play(work)


def test_the_delivered_parts_of_a_retried_message_are_not_overwritten(play):
    async def work(lab):
        first = lab.put(result())
        second = lab.put(result("C"), translations={"lab": Translation(maps=("results",), parts=(2,))})
        await lab.deliver(rejects=[0, 1])
        resent = await lab.operations.retry("lab")
        assert ([*resent.held], resent.queued) == ([first], [second])

    play(work)


def test_a_version_delivered_under_a_former_name_counts(play):
    async def work(lab):
        (first,) = await lab.deliver(result(), rejects=[0])
        for names, held in ((["lab", "lab2"], []), (["lab"], [first])):
            lab.service.reload([Destination(name=name) for name in names], [Route(to=("lab",))])
            await lab.deliver(result("C"), name="lab2")
            assert [*(await lab.operations.retry("lab", is_preview=True)).held] == held

    play(work)


@pytest.mark.parametrize("was_checked", [False, True])
def test_after_retention_a_message_passes_only_if_it_was_checked_before(play, was_checked):
    async def work(lab):
        first, other = lab.put(result()), lab.put(result("C", patient="2" if was_checked else "1"))
        if was_checked:
            await lab.deliver(rejects=[0])
            await lab.commit()
            lab.store.journal.seal(LANE)
            await lab.operations.retry("lab")
        else:
            await lab.commit()
            lab.store.journal.seal(LANE)
        await lab.deliver(rejects=[0])
        await lab.delete_up_to(other)
        assert (await lab.operations.retry("lab")).held == ({} if was_checked else {first: LATER_UNKNOWN})

    play(work)


def test_a_version_that_arrives_during_a_replay_is_not_overwritten(play):
    async def work(lab):
        ids = await lab.deliver(result(), result("C"), order("NW"))
        arrivals, wait = [], lab.service.wait_for_capacity

        async def arrive_after_the_first():
            if lab.store.queues["lab"].waiting == 1:
                arrivals.extend([lab.put(result("C")), lab.put(order("CA"))])
            await wait()

        lab.service.wait_for_capacity = arrive_after_the_first
        assert [*(await lab.operations.resend("lab", ids)).held] == [ids[2]]
        assert await lab.deliver() == [ids[0], *arrivals, ids[1], *arrivals]

    play(work)


def test_a_replay_that_would_stop_between_two_versions_is_refused(play):
    async def work(lab):
        ids = await lab.deliver(result(), result("C"))
        lab.store.queues["lab"].max_bytes = len(result()) + 10
        with pytest.raises(DocumentOperationError, match="stopping halfway"):
            await lab.operations.resend("lab", ids)
        assert await lab.deliver() == []

    play(work)


@reaches("gateway.features.documents.resending.gate.BATCH_MAX")
def test_a_replay_above_the_limit_is_refused(play):
    async def work(lab):
        with pytest.raises(DocumentOperationError, match="at most 10000 per replay"):
            await lab.operations.resend("lab", [(1, number) for number in range(gate.BATCH_MAX + 1)])

    play(work)


def test_corrected_copies(play):
    async def work(lab):
        lab.store.configure([Destination(name="lab"), Destination(name="other")])
        original, _ = await lab.deliver(result(), result("C"), rejects=[0])
        stale, current, foreign = (
            lab.put(result(patient=patient), (), fields={CORRECTS: id_text(original), CORRECTED_FOR: name})
            for patient, name in (("1", "lab"), ("2", "lab"), ("3", "other"))
        )
        resent = await lab.operations.resend("lab", [stale, current, foreign])
        assert ([*resent.held], resent.queued, resent.unrouted) == ([stale], [current], [foreign])
        assert "later version" in await lab.reason(stale)
        assert "corrected copy" in (await lab.operations.replay("lab", DocumentQuery())).held[original]

    play(work)


def test_a_corrected_copy_follows_a_renamed_destination(play):
    async def work(lab):
        lab.store.configure([Destination(name="former")])
        original = lab.put(result(), ["former"])
        copy = lab.put(result(), ["former"], fields={CORRECTS: id_text(original), CORRECTED_FOR: "former"})
        await lab.deliver(result(order="P2"), name="former", rejects=[2])
        lab.store.configure([Destination(name="lab")])
        resent = await lab.operations.resend("lab", [original, copy])
        assert ([*resent.held], resent.queued) == ([original], [copy])
        assert "`replay NEW_NAME --for former" in (await lab.operations.retry("former")).describe("former")

    play(work)


@pytest.mark.parametrize("status", "PFC")
def test_the_readings_of_one_order_are_not_compared_pair_by_pair(play, status):
    async def work(lab):
        ids = await lab.deliver(*(result(status, time=f"20260302070000.{index:03}") for index in range(100)))
        with patch.object(versions, "_replaces", wraps=versions._replaces) as compare:
            resent = await lab.operations.resend("lab", ids[:50], is_preview=True)
        assert resent.queued == (ids[:50] if status == "F" else [])
        assert 0 < compare.call_count <= 2 * len(ids)

    play(work)


def test_two_retries_send_an_unreadable_message_once_and_name_it(play):
    async def work(lab):
        ids = await lab.deliver("no message", rejects=[0])
        first, second = await asyncio.gather(
            *(lab.operations.retry("lab") for _ in range(2)), return_exceptions=True
        )
        assert f"not compared with other versions: {id_text(ids[0])}" in first.describe("lab")
        assert isinstance(second, DocumentOperationError)
        assert await lab.deliver() == ids

    play(work)


def test_a_held_merge_is_retried_with_its_later_versions_and_theirs(play):
    async def work(lab):
        later = visit("A08", "V1", patient="2"), visit("A03", "V1", patient="2")
        ids = await lab.deliver(
            MERGE, *later, result(), result("C"), hl7("ADT^A08", patient="3"), rejects=[0, 3]
        )
        assert "1 of them partly current" in (await lab.operations.retry("lab")).describe("lab")
        resent = await lab.operations.retry("lab", (), Overrides(adds_later_versions=True))
        assert (await lab.deliver(), resent.added, [*resent.held]) == (ids[:3], ids[1:3], [ids[3]])

    play(work)


@pytest.mark.parametrize(("patient", "is_held"), [("1", True), ("2~1", False), ("1^^^OTHER", False)])
def test_a_merge_is_not_replayed_once_its_retired_number_is_in_use_again(play, patient, is_held):
    async def work(lab):
        ids = await lab.deliver(MERGE, hl7("ADT^A04", patient=patient))
        await lab.operations.resend("lab", ids)
        assert await lab.deliver() == ids[is_held:]

    play(work)


def test_a_full_dead_letter_queue_does_not_stop_current_documents(play):
    async def work(lab):
        *outdated, current = (lab.put(result(order=number), ()) for number in ("P1", "P1", "P1", "P2"))
        await lab.deliver(result("C"))
        lab.store.queues["lab"].max_bytes = len(result()) + 10
        await lab.operations.resend("lab", [*outdated, current])
        assert await lab.deliver() == [current]
        assert "later version" in await lab.reason(outdated[-1])

    play(work)


def test_a_queue_that_fills_up_during_a_replay_still_gets_the_later_version(play):
    async def work(lab):
        ids, queue = await lab.deliver(result(), result("C")), lab.store.queues["lab"]
        await lab.operations.resend("lab", ids, on_settled=lambda _: setattr(queue, "max_bytes", 1))
        assert await lab.deliver() == ids
        assert not lab.store.unfinished.replays

    play(work)
