"""What callers write is there once: with a full disk, a lost answer, and a request that is repeated."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore, StoredResource
from drivers.fhir.server.writes import Creation, ResourceWrites
from gateway.aio.clock import SystemClock
from gateway.aio.patient_thread import PatientThread
from gateway.aio.tls import trusting
from gateway.core.errors import StorageError, StorageFull
from tests.drivers.fhir.server.fhir_callers import Intake, Site, serving, token, until

RESULT = {"resourceType": "Observation", "status": "final", "code": {"text": "K1"}}
NUMBERED = {**RESULT, "identifier": [{"system": "urn:lab", "value": "R1"}],
            "code": {"coding": [{"system": "http://loinc.org", "code": "2823-3"}]}}  # fmt: skip
EMR = "emr at 10.0.3.7"


class FullStore(ResourceStore):
    """Its disk is full for what is to be shown or forgotten, so many times."""

    full = 0

    def settle(self, number: int, resource: Any, now_ns: int) -> StoredResource | None:
        if self.full:
            self.full -= 1
            raise StorageFull("resources.sqlite: database or disk is full")
        return super().settle(number, resource, now_ns)


def written(folder: Path, work: Callable[[ResourceWrites, FullStore, Intake], Any]) -> list[dict[str, Any]]:
    """What is shown after `work`."""

    async def run() -> None:
        thread, intake = PatientThread("test"), Intake()
        await work(ResourceWrites(store, thread=thread, intake=intake, clock=SystemClock()), store, intake)
        thread.close()

    store = FullStore(folder)
    asyncio.run(run())
    found = store.search(read_query("Observation", "", is_lenient=False)).resources
    store.close()
    return [json.loads(one.content) for one in found]


async def create(writes: ResourceWrites, resource: dict[str, Any], by: str = EMR) -> Creation:
    async with writes.turn():
        return await writes.create(resource, by=by)


def test_a_disk_that_is_full_once_the_document_is_stored_leads_to_no_second_resource(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, store: FullStore, intake: Intake) -> None:
        store.full = 2
        for _ in range(2):  # the second one cannot be finished either
            with pytest.raises(StorageFull):
                await create(writes, RESULT)
        held = (await create(writes, RESULT)).held
        assert {one["id"] for one in intake.documents} == {held.id}

    assert len(written(tmp_path, work)) == 1


@pytest.mark.parametrize("fault", [StorageFull("no room"), StorageError("cannot be synced")])
def test_what_was_not_stored_is_written_by_the_next_request(fault: StorageError, tmp_path: Path) -> None:
    """Also where the disk is too full to forget the first one."""

    async def work(writes: ResourceWrites, store: FullStore, intake: Intake) -> None:
        store.full, intake.error = 1, fault
        for _ in range(2):
            with pytest.raises(StorageError):
                await create(writes, RESULT)
        store.full, intake.error = 0, None
        held = (await create(writes, RESULT)).held
        assert {one["id"] for one in intake.documents} == {held.id}

    assert len(written(tmp_path, work)) == 1


def test_an_older_version_never_comes_behind_a_newer_one(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, store: FullStore, _intake: Intake) -> None:
        store.full = 1
        with pytest.raises(StorageFull):
            await writes.write({**RESULT, "id": "a"}, by=EMR)
        async with writes.turn():
            await writes.write({**RESULT, "id": "a", "status": "amended"}, by=EMR)
        await writes.catch_up()

    assert [one["status"] for one in written(tmp_path, work)] == ["amended"]


def test_the_same_again_is_another_one_unless_it_has_a_number(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, _store: FullStore, _intake: Intake) -> None:
        for resource in (RESULT, RESULT, NUMBERED, NUMBERED, {**NUMBERED, "status": "amended"}):
            (await create(writes, resource)).told()
        await create(writes, RESULT)  # this caller never hears of it
        await create(writes, RESULT, by="other at 10.0.3.7")

    assert [one["status"] for one in written(tmp_path, work)] == [*["final"] * 3, "amended", *["final"] * 2]


class SlowIntake(Intake):
    """Stores a document once it is let."""

    def __init__(self) -> None:
        super().__init__()
        self.is_asked = False
        self.go_on = asyncio.Event()

    async def accept(self, chunks: bytes, **said: Any) -> None:
        self.is_asked = True
        await self.go_on.wait()
        await super().accept(chunks, **said)


async def post(site: Site, resource: dict[str, Any]) -> asyncio.StreamWriter:
    """A request whose answer nobody reads."""
    tls, body = trusting(file=site.ca), json.dumps(resource)
    _, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=tls)
    head = f"POST /fhir/Observation HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token('system/*.*')}\r\n"
    head += f"Content-Type: application/fhir+json\r\nContent-Length: {len(body)}\r\n\r\n"
    writer.write((head + body).encode())
    return writer


def test_who_lost_the_answer_and_asks_again_gets_the_same_resource(tmp_path: Path) -> None:
    async def work() -> None:
        intake = SlowIntake()
        async with serving(tmp_path, intake, write=["Observation"]) as site:
            line = await post(site, RESULT)
            await until(lambda: intake.is_asked)
            line.transport.abort()
            await until(lambda: not site.server.listener.connections)
            intake.go_on.set()
            again = await site.ask("POST", "Observation", RESULT)
            assert (again.status, again.json["id"]) == (201, site.intake.documents[0]["id"])
            assert (await site.ask("POST", "Observation", RESULT)).json["id"] != again.json["id"]

    asyncio.run(work())


def test_an_update_whose_answer_was_lost_is_no_conflict(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            made = (await site.ask("PUT", "Observation/a", {**RESULT, "id": "a"})).json
            changed = {**made, "status": "amended"}
            for _ in range(2):
                answer = await site.ask("PUT", "Observation/a", changed, If_Match='W/"1"')
                assert (answer.status, answer.headers["etag"]) == (200, 'W/"2"')
            assert len(site.intake.documents) == 2
            other = await site.ask("PUT", "Observation/a", {**made, "status": "corrected"}, If_Match='W/"1"')
            assert other.status == 412

    asyncio.run(work())


def test_callers_do_not_learn_where_the_database_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.fhir.server.source.LOOK_S", 0.01)

    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            for fault, said in (
                (StorageFull(f"{tmp_path}/x: full"), "the disk is full"),
                (StorageError(f"{tmp_path}/x: broken"), "the status of the gateway says why"),
            ):
                site.intake.error = fault
                answer = await site.ask("POST", "Observation", RESULT)
                assert answer.status == 503
                assert said in answer.body.decode()
                assert str(tmp_path) not in answer.body.decode()
                await until(lambda text=str(fault): site.server.trouble == text)

    asyncio.run(work())


def test_a_fault_has_the_line_of_what_was_sent(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            body = json.dumps({**RESULT, "status": "finished"}, indent=1).encode()
            issues = (await site.ask("POST", "Observation", body)).json["issue"]
            issue = next(one for one in issues if one["severity"] == "error")
            assert (issue["expression"], issue["location"]) == (["Observation.status"], ["line 3"])

    asyncio.run(work())
