"""Documents from a backup reach a receiver only after an operator has decided so."""

from __future__ import annotations

import pytest

from gateway.features.backup.restore import restore
from gateway.features.documents.storage.decisions import LATER_UNKNOWN
from gateway.features.documents.storage.search import DocumentQuery
from tests.features.backup.backup_rig import NOW_NS, Box
from tests.features.documents.resending.lab import Lab, result
from tests.features.documents.service_rig import run

pytestmark = pytest.mark.slow

PASSPHRASE = "correct horse battery staple"


@pytest.fixture
def box(tmp_path):
    box = Box(tmp_path / "original")
    box.fill()
    return box


def play(box, work):
    run(box.state / "journal", lambda service: work(Lab(service)))


def restored(box, tmp_path):
    other, file = Box(tmp_path / "replacement"), tmp_path / "gw.backup"
    box.save(file, passphrase=PASSPHRASE)
    restore(file, config=other.config, state=other.state, force=False, passphrase=PASSPHRASE)
    return other


def test_restored_queue_is_held_until_it_is_released(box, tmp_path):
    async def receive(lab):
        lab.put(result("P"))
        await lab.commit()

    async def is_free(lab):
        assert lab.store.queues["lab"].held is None

    async def is_held(lab):
        assert "restored from a backup" in lab.store.queues["lab"].held
        await receive(lab)

    async def release(lab):
        await is_held(lab)
        await lab.operations.release("lab")

    play(box, receive)
    play(box, is_free)
    other = restored(box, tmp_path)
    for work in (is_held, release, is_free):
        play(other, work)


def test_replay_holds_back_the_documents_of_the_backup_and_no_later_ones(box, tmp_path):
    async def replay(lab):
        assert lab.store.queues["lab"].held is None
        later = await lab.deliver(result(order="P2"))
        outcome = await lab.operations.replay("lab", DocumentQuery())
        assert list(outcome.held.values()) == [LATER_UNKNOWN]
        assert await lab.deliver() == later

    play(box, lambda lab: lab.deliver(result("P")))
    play(restored(box, tmp_path), replay)


def test_replaced_state_shares_no_file_that_can_change(box, tmp_path):
    box.save(file := tmp_path / "gw.backup")
    names = ("documents/versions.db", "documents/spool/object")
    for name in names:
        (path := box.state / "journal" / name).parent.mkdir(exist_ok=True)
        path.write_bytes(bytes(2 << 20))
    (box.state / "journal/epoch").unlink()  # so that the journal is replaced
    box.restore(file, force=True, now_ns=NOW_NS)
    assert [(box.state / "journal" / name).stat().st_nlink for name in names] == [1, 2]
