"""A stop or a reload never closes a database that a worker thread is using: that crashes the interpreter."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import msgspec
import pytest

from drivers.dicom.config import WorklistKeys
from drivers.dicom.index_updater import IndexUpdater
from drivers.dicom.worklist.destination import WorklistDestination
from drivers.fhir.server.local_destination import LocalStoreDestination
from drivers.fhir.server.store import ResourceStore
from drivers.hl7.documents import KIND
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.documents.document import Document
from gateway.disk.database import open_database
from tests.drivers.dicom.worklist.department import message, pid, procedure
from tests.drivers.fhir.rest.fhir_servers import observation, outgoing
from tests.drivers.fhir.server.stored_resources import search_resources
from tests.support.timeouts import scaled_timeout


class SlowDisk:
    """Holds a thread at the start of its first transaction, and records when its database is closed."""

    def __init__(self):
        self.entered, self.released, self.closed = (threading.Event() for _ in range(3))

    def connection_class(self):
        disk = self

        class Connection(sqlite3.Connection):
            is_held = False

            def execute(self, statement, *values):
                if statement.startswith("BEGIN") and not disk.entered.is_set():
                    self.is_held = True
                    disk.entered.set()
                    disk.released.wait()
                return super().execute(statement, *values)

            def close(self):
                super().close()
                if self.is_held:
                    disk.closed.set()

        return Connection

    async def interrupt(self, work):
        task = asyncio.create_task(work)
        assert await asyncio.to_thread(self.entered.wait, scaled_timeout(10))
        task.cancel()
        await asyncio.wait([task], timeout=0.05)
        return task

    def finish(self):
        was_closed_in_use = self.closed.is_set()
        self.released.set()
        assert not was_closed_in_use
        assert self.closed.wait(scaled_timeout(10))


@pytest.fixture
def disk(monkeypatch):
    disk = SlowDisk()
    for module in ("dicom.index", "dicom.worklist.store", "fhir.server.store"):
        opener = partial(open_database, factory=disk.connection_class())
        monkeypatch.setattr(f"drivers.{module}.open_database", opener)
    yield disk
    disk.released.set()


def test_query_index_is_closed_after_the_running_call(disk, tmp_path):
    async def main():
        with closing(DetachedWorker("index")) as thread:
            archive = SimpleNamespace(read_archive=lambda **_: iter(()))
            task = await disk.interrupt(IndexUpdater(thread).run(tmp_path / "index", archive))
            disk.finish()
            with pytest.raises(asyncio.CancelledError):
                await task

    asyncio.run(main())


def test_worklist_is_closed_after_the_running_call(disk, tmp_path):
    data = message("ORM^O01", pid(), procedure("NW", "1", code="HEAD")).encode()
    order = msgspec.structs.replace(
        outgoing({}), document=Document.of("hl7", data, received_ns=1), chunks=lambda: iter([data])
    )
    with closing(WorklistDestination(WorklistKeys())) as destination:
        destination.set_state_dir(tmp_path)
        destination.set_parsers({"hl7": KIND})
        asyncio.run(disk.interrupt(destination.send(order)))
    disk.finish()


def test_fhir_store_is_closed_after_the_running_call_which_overwrites_nothing(disk, tmp_path):
    def result(status):
        entry = {
            "resource": observation(1, id="a", status=status),
            "request": {"method": "PUT", "url": "Observation/a"},
        }
        return outgoing({"resourceType": "Bundle", "type": "transaction", "entry": [entry]})

    with closing(LocalStoreDestination()) as old:
        old.set_state_dir(tmp_path)
        asyncio.run(disk.interrupt(old.send(result("preliminary"))))
    with closing(LocalStoreDestination()) as new:
        new.set_state_dir(tmp_path)
        for status in ("preliminary", "final"):
            assert asyncio.run(new.send(result(status))) is None
    disk.finish()
    with closing(ResourceStore(tmp_path / "fhir")) as store:
        assert [resource["status"] for resource in search_resources(store, "Observation")] == ["final"]
