"""The gate decides as before once retention has deleted the documents after a dead letter."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from gateway.features.documents.dead_letter_mover import move_due_dead_letters
from gateway.features.documents.records import LANE
from gateway.features.documents.resending import indexing
from gateway.features.documents.storage import version_index
from gateway.features.documents.storage.decisions import LATER_UNKNOWN
from tests.features.documents.resending.lab import MERGE, Lab, hl7, result
from tests.features.documents.resending.version_cases import CURRENT, OUTDATED
from tests.features.documents.service_rig import run
from tests.support.declared_limits import reaches
from tests.support.seeds import sample
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow


class IndexedLab(Lab):
    def __init__(self, service):
        super().__init__(service)
        rules = self.operations._rules
        self.indexer = indexing.VersionIndexer(service, rules().types, rules, lambda: 0)

    async def expire(self, *texts):
        """Deliver messages and unrelated traffic, and let retention delete all of it."""
        await self.deliver(*texts, *(result(patient="9", order=f"X{number}") for number in range(40)))
        await self.commit()
        end = self.store.journal.end(LANE)
        self.store.journal.seal(LANE)
        self.store.set_limits(keep_ns=1, max_bytes=1)
        task = asyncio.create_task(self.indexer.run())
        async with asyncio.timeout(scaled_timeout(30)):
            while self.store.journal.segments(LANE)[0].after < end:
                await move_due_dead_letters(self.service)
                self.store.maintain()
                await self.commit()
        self.store.set_limits(keep_ns=1 << 60, max_bytes=1 << 30)
        await self.service.finder.run(lambda: None)
        task.cancel()

    async def held(self):
        return (await self.operations.retry("lab", is_preview=True)).held


@pytest.fixture
def play(tmp_path):
    return lambda work: run(tmp_path, lambda service: work(IndexedLab(service)))


@pytest.mark.parametrize("case", sample([*OUTDATED, *CURRENT], every=4))
def test_the_verdict_does_not_depend_on_retention(play, case):
    first, *later = (OUTDATED | CURRENT)[case]

    async def work(lab):
        await lab.deliver(first, rejects=[0])
        await lab.deliver(*later)
        before = await lab.held()
        assert bool(before) == (case in OUTDATED)
        for _ in range(2):
            await lab.expire()
            assert await lab.held() == before

    play(work)


def test_a_deleted_merge_is_followed_after_a_restart(play):
    async def work(lab):
        (id_,) = await lab.deliver(result(), rejects=[0])
        await lab.deliver(result("C", patient="2"))
        assert "has a later version of the result" in (await lab.held())[id_]

    play(lambda lab: lab.expire(MERGE))
    play(work)


def test_a_merge_after_retention_holds_back_only_its_patient(play):
    async def work(lab):
        first, _ = await lab.deliver(result(), result(patient="3", order="P3"), rejects=[0, 1])
        await lab.expire(result("C", patient="2"))
        assert not await lab.held()
        await lab.deliver(MERGE)
        assert await lab.held() == {first: LATER_UNKNOWN}

    play(work)


def test_a_damaged_index_is_no_evidence(play, tmp_path):
    async def prepare(lab):
        await lab.deliver(result(), rejects=[0])
        await lab.expire(result("C"))

    async def work(lab):
        await lab.expire()
        assert [*(await lab.held()).values()] == [LATER_UNKNOWN]

    play(prepare)
    (file,) = tmp_path.rglob(version_index.FILE_NAME)
    file.write_bytes(b"damaged" * 1000)
    play(work)


def test_the_index_has_only_digests_of_what_concerns_dead_letters(play, tmp_path):
    secrets = {"patient": "47114711^^^HOSP||MUELLER", "order": "ORDER4711"}

    async def work(lab):
        await lab.deliver(result(**secrets), rejects=[0])
        others = [result(patient=f"P{number}", order=f"O{number}") for number in range(50)]
        merge = hl7("ADT^A40", "MRG|08150815", patient="42424242")
        await lab.expire(*[result("C", **secrets)] * 20, *others, merge)
        _, merges, compared = lab.service.versions.read("lab")
        assert (len(merges), len(compared.versions)) == (1, 1)

    play(work)
    content = b"".join(file.read_bytes() for file in tmp_path.rglob(f"{version_index.FILE_NAME}*"))
    assert content
    assert not [
        text for text in (b"47114711", b"MUELLER", b"ORDER4711", b"08150815", b"20260302") if text in content
    ]


@reaches(
    "gateway.features.documents.resending.indexing.WATCHED_MAX",
    "gateway.features.documents.storage.version_index.MERGES_MAX",
)
def test_the_index_is_bounded(play):
    async def work(lab):
        _, second = await lab.deliver(result(patient="5"), result(patient="6"), rejects=[0, 1])
        await lab.expire(*(hl7("ADT^A40", f"MRG|A{number}", patient=f"B{number}") for number in range(3)))
        assert await lab.held() == {second: LATER_UNKNOWN}
        assert len(lab.service.versions.read("lab")[1]) == 2

    with patch.object(indexing, "WATCHED_MAX", 1), patch.object(version_index, "MERGES_MAX", 2):
        play(work)
