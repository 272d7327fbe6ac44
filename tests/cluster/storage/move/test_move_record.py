"""The record of a move says which platforms may serve programs."""

from __future__ import annotations

import msgspec
import pytest

from gateway.cluster.storage.move_record import STORAGE_MOVE, MoveRecord, Stage, current_move
from gateway.cluster.wire.changes import Item


def stored(value: bytes) -> MoveRecord | None:
    return current_move({STORAGE_MOVE: Item(value, 1, 1)}.get)


@pytest.mark.parametrize(
    ("stage", "serving"),
    [
        (Stage.COPYING, []),
        (Stage.MOVED, ["etcd"]),
        (Stage.DELETED, ["etcd"]),
        (Stage.RETURNED, ["", "etcd", "nats"]),
    ],
)
def test_only_the_engine_with_the_current_data_serves(stage: Stage, serving: list[str]) -> None:
    record = MoveRecord(engine="etcd", stage=stage)
    assert [engine for engine in ("", "etcd", "nats") if record.refusal(engine) is None] == serving
    assert stored(msgspec.json.encode(record)) == (None if stage is Stage.RETURNED else record)


def test_a_record_of_a_later_release_still_makes_the_copy_stale() -> None:
    record = stored(b'{"engine": "etcd", "stage": "archived"}')
    assert record is not None
    assert record.refusal("") is not None
