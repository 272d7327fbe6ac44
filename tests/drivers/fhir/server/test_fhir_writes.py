"""A client's write is stored once, despite a full disk, a lost response or a repeated request."""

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
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tls import verifying_context
from gateway.core.errors import StorageError, StorageFull
from tests.drivers.fhir.server.fhir_callers import FhirServerRig, Intake, serving, token, until
from tests.support.manual_clock import ManualClock

RESULT = {"resourceType": "Observation", "status": "final", "code": {"text": "K1"}}
NUMBERED = {**RESULT, "identifier": [{"system": "urn:lab", "value": "R1"}],
            "code": {"coding": [{"system": "http://loinc.org", "code": "2823-3"}]}}  # fmt: skip
EMR = "emr at 10.0.3.7"


class FullStore(ResourceStore):
    """A store whose next `full` calls of `settle` fail with a full disk."""

    full = 0

    def finish_pending(self, number: int, resource: Any, now_ns: int) -> StoredResource | None:
        if self.full:
            self.full -= 1
            raise StorageFull("resources.sqlite: database or disk is full")
        return super().finish_pending(number, resource, now_ns)


def written(folder: Path, work: Callable[[ResourceWrites, FullStore, Intake], Any]) -> list[dict[str, Any]]:
    """Run `work` and return the stored observations."""

    async def run() -> None:
        thread, intake = DetachedWorker("test"), Intake()
        await work(ResourceWrites(store, thread=thread, intake=intake, clock=SystemClock()), store, intake)
        thread.close()

    store = FullStore(folder)
    asyncio.run(run())
    resources = store.search(read_query("Observation", "", is_lenient=False)).resources
    store.close()
    return [json.loads(stored.content) for stored in resources]


async def create(writes: ResourceWrites, resource: dict[str, Any], by: str = EMR) -> Creation:
    async with writes.exclusive():
        return await writes.create(resource, by=by)


def test_full_disk_after_storing_the_document_creates_no_duplicate(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, store: FullStore, intake: Intake) -> None:
        store.full = 2
        for _ in range(2):  # the second attempt also fails
            with pytest.raises(StorageFull):
                await create(writes, RESULT)
        stored = (await create(writes, RESULT)).held
        assert {document["id"] for document in intake.documents} == {stored.id}

    assert len(written(tmp_path, work)) == 1


@pytest.mark.parametrize("fault", [StorageFull("no room"), StorageError("cannot be synced")])
def test_failed_write_is_completed_by_the_next_request(fault: StorageError, tmp_path: Path) -> None:
    """This also holds if the disk is too full to discard the first attempt."""

    async def work(writes: ResourceWrites, store: FullStore, intake: Intake) -> None:
        store.full, intake.error = 1, fault
        for _ in range(2):
            with pytest.raises(StorageError):
                await create(writes, RESULT)
        store.full, intake.error = 0, None
        stored = (await create(writes, RESULT)).held
        assert {document["id"] for document in intake.documents} == {stored.id}

    assert len(written(tmp_path, work)) == 1


def test_repeating_a_write_that_recovery_completed_resends_its_document(tmp_path: Path) -> None:
    class Resending(Intake):
        async def resend(self, data: bytes, *, sender: str) -> None:
            resent.append(json.loads(data))

    async def work(_writes: ResourceWrites, store: FullStore, _intake: Intake) -> None:
        thread, intake, clock = DetachedWorker("test"), Resending(), ManualClock()
        store.full = 1
        with pytest.raises(StorageFull):
            await create(ResourceWrites(store, thread=thread, intake=intake, clock=clock), NUMBERED)
        clock.advance(60)
        await create(ResourceWrites(store, thread=thread, intake=intake, clock=clock), NUMBERED)
        thread.close()
        assert intake.documents[0] in resent
        times.append(intake.documents[0]["meta"]["lastUpdated"])

    resent, times = list[Any](), list[str]()
    (served,) = written(tmp_path, work)
    assert served["meta"]["lastUpdated"] > times[0]  # so a client that polls for changes finds it


def test_older_version_never_overwrites_a_newer_one(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, store: FullStore, _intake: Intake) -> None:
        store.full = 1
        with pytest.raises(StorageFull):
            await writes.write({**RESULT, "id": "a"}, by=EMR)
        async with writes.exclusive():
            await writes.write({**RESULT, "id": "a", "status": "amended"}, by=EMR)
        await writes.catch_up()

    assert [observation["status"] for observation in written(tmp_path, work)] == ["amended"]


def test_repeated_create_is_a_new_resource_unless_it_has_an_identifier(tmp_path: Path) -> None:
    async def work(writes: ResourceWrites, _store: FullStore, _intake: Intake) -> None:
        for resource in (RESULT, RESULT, NUMBERED, NUMBERED, {**NUMBERED, "status": "amended"}):
            (await create(writes, resource)).on_sent()
        await create(writes, RESULT)  # this client never gets the response
        await create(writes, RESULT, by="other at 10.0.3.7")

    assert [observation["status"] for observation in written(tmp_path, work)] == [
        *["final"] * 3,
        "amended",
        *["final"] * 2,
    ]


class SlowIntake(Intake):
    """An intake that blocks until `go_on` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.is_asked = False
        self.go_on = asyncio.Event()

    async def accept(self, chunks: bytes, **options: Any) -> None:
        self.is_asked = True
        await self.go_on.wait()
        await super().accept(chunks, **options)


async def post(site: FhirServerRig, resource: dict[str, Any]) -> asyncio.StreamWriter:
    """Send a POST without reading the response."""
    tls, body = verifying_context(file=site.ca), json.dumps(resource)
    _, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=tls)
    head = f"POST /fhir/Observation HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token('system/*.*')}\r\n"
    head += f"Content-Type: application/fhir+json\r\nContent-Length: {len(body)}\r\n\r\n"
    writer.write((head + body).encode())
    return writer


def test_retry_after_lost_response_returns_the_same_resource(tmp_path: Path) -> None:
    async def work() -> None:
        intake = SlowIntake()
        async with serving(tmp_path, intake, write=["Observation"]) as site:
            line = await post(site, RESULT)
            await until(lambda: intake.is_asked)
            line.transport.abort()
            await until(lambda: not site.server.listener.connections)
            intake.go_on.set()
            retried = await site.request("POST", "Observation", RESULT)
            assert (retried.status, retried.json["id"]) == (201, site.intake.documents[0]["id"])
            assert (await site.request("POST", "Observation", RESULT)).json["id"] != retried.json["id"]

    asyncio.run(work())


def test_update_retried_after_lost_response_is_not_a_conflict(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            created = (await site.request("PUT", "Observation/a", {**RESULT, "id": "a"})).json
            changed = {**created, "status": "amended"}
            for _ in range(2):
                response = await site.request("PUT", "Observation/a", changed, If_Match='W/"1"')
                assert (response.status, response.headers["etag"]) == (200, 'W/"2"')
            assert len(site.intake.documents) == 2
            other = await site.request(
                "PUT", "Observation/a", {**created, "status": "corrected"}, If_Match='W/"1"'
            )
            assert other.status == 412

    asyncio.run(work())


def test_errors_do_not_reveal_the_database_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.fhir.server.source.STATUS_INTERVAL_S", 0.01)

    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            for error, expected in (
                (StorageFull(f"{tmp_path}/x: full"), "the disk is full"),
                (StorageError(f"{tmp_path}/x: broken"), "see the gateway's status for details"),
            ):
                site.intake.error = error
                response = await site.request("POST", "Observation", RESULT)
                assert response.status == 503
                assert expected in response.body.decode()
                assert str(tmp_path) not in response.body.decode()
                await until(lambda text=str(error): site.server.last_error == text)

    asyncio.run(work())


def test_validation_error_gives_the_line_in_the_request(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            body = json.dumps({**RESULT, "status": "finished"}, indent=1).encode()
            issues = (await site.request("POST", "Observation", body)).json["issue"]
            issue = next(candidate for candidate in issues if candidate["severity"] == "error")
            assert (issue["expression"], issue["location"]) == (["Observation.status"], ["line 3"])

    asyncio.run(work())


def test_written_resource_is_found_by_its_exact_profile(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=["Observation"]) as site:
            for name in ("a", "ab"):
                resource = {**RESULT, "id": name, "meta": {"profile": [f"http://x.example/{name}"]}}
                assert (await site.request("PUT", f"Observation/{name}", resource)).status == 201
            assert (await site.request("GET", "Observation?_profile=http://x.example/a")).ids == ["a"]

    asyncio.run(work())
