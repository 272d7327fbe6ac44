"""After a rollback, documents accepted while confirmation was pending are delivered once, even across
restarts.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.change.transaction_record import TransactionRecord, TransactionState
from gateway.core.documents.document import Document
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import DOCUMENT_ROUTING
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE, StoredDocument
from gateway.features.documents.rollback import DocumentRollback, Routed
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.storage.store import Destination, DocumentStore
from gateway.features.documents.translation import Translation
from gateway.fleet.locations import Locations
from gateway.fleet.reasons import ROLLING_BACK
from gateway.fleet.report import Installed, Update
from gateway.fleet.updates.install_request import InstallerStatus
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.features.documents.operations_rig import IMAGE
from tests.features.documents.service_rig import service

pytestmark = pytest.mark.slow

GOOD = {"lab": "text", "archive": "text"}  # the type that is routed to each destination
OPTIONAL = {"is_optional": True, "max_bytes": 1}  # for destinations named "spare"
LARGE = b"2" * 5_000_000  # goes to the spool


def make_router(types: Mapping[str, str]) -> Routed:
    routes = [Route(to=(name,), types=(type_,)) for name, type_ in types.items()]

    def route(_store: DocumentStore, stored: StoredDocument) -> Mapping[str, Translation]:
        return Routes(routes, destinations=types).destinations(stored.document.type, {})

    return Routed(
        destinations=[Destination(name=name, **(OPTIONAL if "spare" in name else {})) for name in types],
        routes=routes,
        route=route,
        types={"text": DocumentKinds()["dicom"]},
    )


class RollbackRig:
    """The documents of a gateway whose destinations deliver only on request."""

    def __init__(self, folder: Path) -> None:
        self.state = folder
        self.record = TransactionRecord(RealFileSystem(), folder)
        self.service: DocumentService | None = None

    async def start(self, types: Mapping[str, str], journal: str = "first") -> None:
        if self.service is not None:
            await self.service.stop()
        self.service, routing = service(self.state / journal), make_router(types)
        await self.service.start(routing.destinations, routing.routes)
        self.rollback = DocumentRollback(
            journal=self.state / journal / "journal",
            state=self.state,
            filesystem=RealFileSystem(),
            clock=SystemClock(),
        )
        await self.rollback.start(self.service, routing)

    async def reload(self, types: Mapping[str, str]) -> None:
        assert self.service is not None
        routing = make_router(types)
        async with self.rollback.switching(self.service, routing):
            self.service.reload(routing.destinations, routing.routes)

    def start_pending_change(self) -> None:
        pending = TransactionState(by="erik", why="", files=(), applied_ms=7, confirm_s=5, baseline=b"{}")
        self.record.files.replace(self.state, {"gateway.yaml": b""}, pending.about())

    async def accept(self, content: bytes, *not_to: str) -> None:
        assert self.service is not None
        await self.service.accept(Document.of("text", content), fields={}, not_to=not_to)

    async def deliver(self) -> dict[str, bytes]:
        """Empty all queues, and return the first byte of each document."""
        assert self.service is not None
        store, _ = self.service.require_open()
        await wait_committed(store.journal.save_cursors(LANE), store)
        delivered: dict[str, bytes] = {}
        for name, queue in store.queues.items():
            for delivery in list(queue.each_waiting()):
                delivered[name] = delivered.get(name, b"") + store.spool.read(delivery.stored.document)[:1]
                queue.acknowledge(delivery)
        return delivered

    async def finish(self) -> dict[str, bytes]:
        assert self.service is not None
        delivered = await self.deliver()
        await self.service.stop()
        return delivered


@pytest.mark.parametrize(
    ("tried", "journal", "is_reloaded_back"),
    [
        ({"lab2": "text", "archive": "text"}, "first", True),
        pytest.param({"lab": "json", "archive": "json"}, "first", False, marks=pytest.mark.integration),
        ({"lab2": "text", "archive": "json"}, "second", False),
        ({"lab": "json", "archive": "text"}, "second", True),
        ({"lab2": "*", "archive": "text"}, "first", False),
        pytest.param(GOOD, "second", True, marks=pytest.mark.integration),
    ],
)
def test_a_rollback_after_a_restart(
    tmp_path: Path, tried: dict[str, str], journal: str, is_reloaded_back: bool
) -> None:
    async def main() -> None:
        site = RollbackRig(tmp_path)
        await site.start(GOOD)
        await site.accept(b"0")
        await site.deliver()
        site.start_pending_change()
        await site.reload(tried)
        await site.accept(b"1")
        await site.start(tried, journal)
        await site.accept(LARGE if tried is GOOD else b"2")
        site.record.roll_back("nobody confirmed it")
        if is_reloaded_back:
            await site.reload(GOOD)
        await site.start(GOOD)
        await site.accept(b"3")
        assert not site.rollback.warnings
        assert await site.finish() == {"lab": b"123", "archive": b"123"}

    asyncio.run(main())


@pytest.mark.parametrize(
    ("tried", "journal", "missed", "expired"),
    [
        ({"spare2": "text"}, "first", 2, 0),
        ({"spare": "json"}, "first", 2, 0),
        ({"spare": "text"}, "second", 0, 2),
    ],
)
def test_a_rollback_lists_what_an_optional_destination_missed(
    tmp_path: Path, tried: dict[str, str], journal: str, missed: int, expired: int
) -> None:
    async def main() -> None:
        site, good = RollbackRig(tmp_path), {"lab": "text", "spare": "text"}
        await site.start(good)
        site.start_pending_change()
        await site.reload({"lab": "text", **tried})
        await site.start({"lab": "text", **tried}, journal)
        for content in (b"1", b"2", b"3"):
            await site.accept(content)
        site.record.roll_back("nobody confirmed it")
        for _ in range(2):
            await site.start(good)
            assert not site.rollback.warnings
            counts = {queue.name: (queue.missed, queue.missed_expired) for queue in site.service.status()}
            assert counts == {"lab": (0, 0), "spare": (missed, expired)}
        assert await site.finish() == {"lab": b"123", "spare": b"1"}

    asyncio.run(main())


def test_a_crash_during_the_rollback_duplicates_nothing(tmp_path: Path) -> None:
    async def main() -> None:
        site, bad_routes = RollbackRig(tmp_path), GOOD | {"lab": "json"}
        await site.start(GOOD)
        site.start_pending_change()
        await site.reload(bad_routes)
        await site.accept(b"1")
        await site.start(bad_routes, "second")
        await site.accept(b"2")
        await site.start(bad_routes, "second")
        site.record.roll_back("nobody confirmed it")
        history = (tmp_path / DOCUMENT_ROUTING).read_bytes()
        shutil.copytree(tmp_path / "second", tmp_path / "copy")
        await site.start(GOOD)
        (tmp_path / DOCUMENT_ROUTING).write_bytes(history)
        shutil.rmtree(tmp_path / "second")
        (tmp_path / "copy").rename(tmp_path / "second")
        await site.start(GOOD)
        assert await site.finish() == {"lab": b"12", "archive": b"12"}

    asyncio.run(main())


@pytest.mark.parametrize(
    ("end", "expected"),
    [("rollback", b"13"), ("keep", b"3"), ("fleet rollback", b"13"), ("fleet undo", b"3")],
)
def test_only_a_rollback_reroutes_documents(tmp_path: Path, end: str, expected: bytes) -> None:
    def publish(reason: str, *installed: Installed) -> None:
        path = Locations.from_state_dir(tmp_path).installer_status
        path.parent.mkdir(exist_ok=True)
        update = Update(rollout=4, phase="installing", reason=reason, attempt=1)
        path.write_bytes(msgspec.json.encode(InstallerStatus(installed=installed, updates=(update,))))

    async def main() -> None:
        site = RollbackRig(tmp_path)
        await site.start(GOOD)
        publish("") if end.startswith("fleet") else site.start_pending_change()
        await site.reload(GOOD | {"lab": "json"})
        await site.accept(b"1")
        await site.accept(b"2", "lab")  # an acknowledgement that came from there
        assert await site.deliver() == {"archive": b"12"}
        installed = Installed(kind="configuration", name="site", version="2", rollout=4)
        ends: dict[str, Callable[[], object]] = {
            "rollback": lambda: site.record.roll_back("nobody confirmed it"),
            "keep": site.record.commit,
            "fleet rollback": lambda: publish(ROLLING_BACK + "no route takes documents"),
            "fleet undo": lambda: publish(ROLLING_BACK + "root said so", installed),
        }
        ends[end]()
        await site.reload(GOOD)
        await site.accept(b"3")
        assert await site.finish() == {"lab": expected, "archive": b"3"}

    asyncio.run(main())


@pytest.mark.parametrize(
    ("arrivals", "expected"),
    [("A A", "A"), ("A A B", "AB"), ("a B", "B"), ("a B c", "BC"), ("a b", "AB")],
)
def test_a_rollback_sends_no_duplicate_or_superseded_object(
    tmp_path: Path, arrivals: str, expected: str
) -> None:
    """The wrong routes omit `lab` for the versions in lower case. `archive` also gets duplicates."""

    async def main() -> None:
        site = RollbackRig(tmp_path)
        await site.start(GOOD)
        site.start_pending_change()
        for version in arrivals.split():
            await site.reload({"archive": "*", "lab": "*" if version.isupper() else "json"})
            await site.service.accept(
                Document.of("text", version.upper().encode()),
                fields=IMAGE,
                repeated_within_ns=1 << 62,
                repeat_to=["archive"],
            )
        site.record.roll_back("nobody confirmed it")
        await site.reload(GOOD)
        assert (await site.finish())["lab"] == expected.encode()

    asyncio.run(main())


def test_documents_delivered_to_a_removed_destination_are_not_resent(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        site = RollbackRig(tmp_path)
        await site.start({"lab": "text"})
        site.start_pending_change()
        await site.reload({"lab2": "*"})
        await site.accept(b"1")
        await site.deliver()
        site.record.roll_back("nobody confirmed it")
        losses = []
        site.service.on_loss = lambda name, reason, records: losses.append((name, reason.value, records))
        await site.reload({"lab": "text"})
        assert await site.finish() == {}
        assert losses == [("lab", "rolled_back", 1)]

    asyncio.run(main())
    assert any(
        "gateway documents replay lab " in vars(entry).get("to_send_it", "") for entry in caplog.records
    )


def test_a_journal_that_cannot_be_opened_is_a_warning_and_is_retried(tmp_path: Path) -> None:
    async def main() -> None:
        site = RollbackRig(tmp_path)
        await site.start(GOOD)
        await site.start(GOOD, "second")
        await site.accept(b"1")
        running, site.service = site.service, None  # it keeps the lock
        assert running is not None
        await site.start(GOOD)
        assert f"documents are still waiting in {tmp_path}/second" in "".join(site.rollback.warnings.values())
        await running.stop()
        await site.start(GOOD)
        assert await site.finish() == {"lab": b"1", "archive": b"1"}

    asyncio.run(main())
