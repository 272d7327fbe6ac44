"""A document whose processing raises is rejected or dead-lettered, and the next one is processed."""

from __future__ import annotations

import asyncio
import re
from types import SimpleNamespace

import pytest

from drivers.hl7.documents import KIND
from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.documents.document import Document
from gateway.core.errors import InvariantError, LinkError
from gateway.core.health.components import ComponentState
from gateway.core.poison import PoisonInputError, isolated
from gateway.features.documents.components import destination_component, source_components
from gateway.features.documents.delivery.crashes import CRASHES_MAX
from gateway.features.documents.delivery.router import QueueStatus
from gateway.features.documents.delivery.sender import DocumentSender
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.translation import Translation, inapplicable_maps, translate_document
from gateway.features.documents.views import queue_view
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.sending_rig import Peer, while_sending
from tests.features.documents.support import Bench
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

ERRORS = [RecursionError, MemoryError, OverflowError, KeyError]
MESSAGE = Document.of("hl7v2", b"MSH|^~\\&|LAB||||20260101||ORU^R01|1|P|2.5\rPID|||7\r")


class PoisonedPeer(Peer):
    """Raises for the document `JANE`, at once or in its confirmation."""

    def __init__(self, error: Exception, *, is_late: bool = False) -> None:
        super().__init__()
        self.error, self.is_late = error, is_late

    async def send(self, delivery) -> str | None:
        await super().send(delivery)
        if delivery.stored.document.data != b"JANE":
            return None
        if not self.is_late:
            raise self.error
        confirmation = asyncio.get_running_loop().create_future()
        confirmation.set_exception(self.error)
        raise ConfirmationFollows(confirmation)


def deliver(peer: Peer, **options: object) -> Bench:
    bench = Bench(FaultyFileSystem())
    for text in ("JANE", "2"):
        bench.put(text, "lab")

    async def wait(_sender: DocumentSender) -> None:
        await asyncio.sleep(10)

    run(while_sending(bench, peer, wait, **options))
    return bench


@pytest.mark.diagonal
@reaches("gateway.features.documents.delivery.crashes.CRASHES_MAX")
@pytest.mark.parametrize("kind", [*ERRORS, ValueError])
@pytest.mark.parametrize(("at_once", "is_late"), [(1, False), (3, False), (1, True)])
def test_document_that_crashes_the_driver_is_dead_lettered(
    kind: type[Exception], at_once: int, is_late: bool, caplog: pytest.LogCaptureFixture
) -> None:
    peer = PoisonedPeer(kind("JANE"), is_late=is_late)
    bench = deliver(peer, at_once=at_once)
    assert sorted(text for text, _ in peer.received) == ["2", *["JANE"] * CRASHES_MAX]
    assert bench.store.queues["lab"].waiting == 0
    (dead_letter,) = bench.store.dead_letters["lab"].records()
    assert kind.__name__ in dead_letter.note
    assert "JANE" not in dead_letter.note + str([vars(record) for record in caplog.records])
    assert re.fullmatch(
        r"\d+/1", next(record.document for record in caplog.records if hasattr(record, "document"))
    )


def test_network_error_is_not_blamed_on_the_document() -> None:
    bench = deliver(PoisonedPeer(ConnectionResetError()))
    assert (bench.store.queues["lab"].waiting, bench.store.dead_letters.get("lab")) == (2, None)


def test_a_queue_that_must_keep_its_order_is_held() -> None:
    queue = deliver(PoisonedPeer(KeyError()), is_held_when_refused=True).store.queues["lab"]
    assert queue.waiting == 2
    assert "KeyError" in queue.held


def test_a_document_whose_order_is_unknown_is_not_sent() -> None:
    async def keys_of(delivery) -> frozenset[int]:
        return frozenset({1 // (delivery.stored.document.data != b"JANE")})

    peer = Peer()
    assert len(deliver(peer, at_once=3, keys_of=keys_of).store.dead_letters["lab"]) == 1
    assert peer.received == [("2", False)]


def test_nothing_overtakes_a_document_whose_order_is_not_known_yet() -> None:
    peer, failures = Peer(), [LinkError("its lookup table is unusable")] * 2

    async def keys_of(delivery) -> frozenset[int]:
        if delivery.stored.document.data == b"JANE" and failures:
            raise failures.pop()
        return frozenset({1})

    assert not deliver(peer, at_once=3, keys_of=keys_of).store.dead_letters.get("lab")
    assert [text for text, _ in peer.received] == ["JANE", "2"]


@pytest.mark.parametrize("kind", ERRORS)
def test_parser_or_map_that_raises_rejects_the_document(kind: type[Exception]) -> None:
    def fail(*_arguments: object, **_options: object) -> bytes:
        raise kind("JANE")

    with pytest.raises(
        PoisonInputError, match=f"raised {kind.__name__} in gateway.core.documents.document_head, line"
    ):
        FieldReader(KIND, ["PID-3"]).read(MESSAGE, fail)
    assert FieldReader(KIND, []).read(MESSAGE, fail) == ("", {})  # no route needs its content
    spec = SimpleNamespace(type="hl7v2", when={})
    translator = SimpleNamespace(spec=spec, kind=KIND, applies_to=fail, forward=fail)
    assert not inapplicable_maps(MESSAGE, [("lab", translator)], lambda _most: b"")
    with pytest.raises(ValueError, match=f"map lab: processing it raised {kind.__name__}"):
        translate_document(MESSAGE, Translation(maps=("lab",)), {"lab": translator}, fail)


@pytest.mark.parametrize("kind", [InvariantError, asyncio.CancelledError, FileNotFoundError])
def test_errors_not_caused_by_the_input_propagate(kind: type[BaseException]) -> None:
    with pytest.raises(kind), isolated(OSError):
        raise kind


@pytest.mark.parametrize(
    ("facts", "state", "pending"),
    [
        ({"waiting": 3}, ComponentState.OK, 3),
        ({"waiting": 3, "awaiting_confirmation": 3}, ComponentState.OK, 0),
        ({"waiting": 3, "awaiting_confirmation": 3, "last_error": "lost"}, ComponentState.OK, 3),
        ({"waiting": 3, "last_error": "lost", "oldest_ns": -(10**12)}, ComponentState.DOWN, 3),
        ({"waiting": 3, "held": "by anna"}, ComponentState.DOWN, 0),
        ({"held": "by anna"}, ComponentState.STANDBY, 0),
        ({"refused": 1}, ComponentState.DEGRADED, 0),
    ],
)
def test_component_state_of_a_destination(
    facts: dict[str, object], state: ComponentState, pending: int
) -> None:
    counts = dict.fromkeys(("waiting", "waiting_bytes", "oldest_ns", "delivered", "refused", "lost"), 0)
    queue = QueueStatus(
        **{"name": "lab", "is_configured": True, "held": None, "last_error": "", **counts, **facts}
    )
    view = queue_view(queue, driver="hl7", now_ns=0, counters={})
    component = destination_component(queue, view, task="documents to lab", is_uplink=False)
    assert (component.id, component.state, component.pending) == ("destination/lab", state, pending)


def test_component_state_of_a_source() -> None:
    (source,) = source_components("his", SimpleNamespace(last_error="no folder"), handled=0, task="t")
    assert (source.id, source.state, source.tasks) == ("source/his", ComponentState.DOWN, ("t",))
    assert source.message == "no documents are arriving from his: no folder"
