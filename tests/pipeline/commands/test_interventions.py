"""What people do to tags: in the batches, on the disk, and against commands."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.commands.interventions import FILE, Intervention, InterventionFile, Interventions
from gateway.pipeline.commands.interventions import Kind as Done
from gateway.pipeline.flow.overrides import OUT_OF_SERVICE, substituted
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.pipeline.flow.hub_rig import Rig, S, layout, stream

HELD = q.UNCERTAIN | q.SUBSTITUTED
D = layout()


def rig() -> Rig:
    made = Rig(stream("all", D), layouts=(D,))
    made.put(D, 1, 2)
    return made


def shown(made: Rig, tag: str) -> tuple[Any, int]:
    found = made.hub.image.find("d", tag)
    assert found is not None
    return found.value, found.quality


def said(made: Rig) -> list[tuple[Any, ...]]:
    return [
        (point.tag, value, quality, batch.kind)
        for _, _, batch in made.paper.records[1:]
        for point, value, quality, _ in batch.rows()
    ]


def test_a_value_of_people_shows_at_once_stays_and_gives_way_to_the_newest_of_the_device() -> None:
    made = rig()
    made.hub.override({"d/t0": substituted(9)})
    assert shown(made, "t0") == (9, HELD)
    made.put(D, 5, 2)
    made.put(D, 6, 3)
    assert (shown(made, "t0"), shown(made, "t1")) == ((9, HELD), (3, 0))
    made.hub.override({"d/t0": OUT_OF_SERVICE})
    assert shown(made, "t0") == (None, q.BAD | q.BLOCKED)
    made.hub.override({})
    assert shown(made, "t0") == (6, 0)
    assert said(made) == [
        ("t0", 9, HELD, Kind.EVENT),
        ("t1", 3, 0, Kind.SCAN),
        ("t0", None, q.BAD | q.BLOCKED, Kind.EVENT),
        ("t0", 6, 0, Kind.EVENT),
    ]
    made.put(D, 6, 3)
    assert len(said(made)) == 4


def test_the_time_of_the_device_does_not_go_with_a_value_of_people() -> None:
    made = rig()
    made.hub.override({"d/t0": substituted(9)})
    made.hub.put(
        Batch(layout=D, values=(5, 3), source_time_ns=7 * S, native=4, received_ns=1, monotonic_ns=1)
    )
    view = made.hub.image.snapshot(D).view()
    assert (view.values, view.source_ns, view.native) == ((9, 3), (None, 7 * S), (None, 4))


def test_events_of_the_device_are_left_out_while_people_hold_the_point() -> None:
    made = rig()
    made.hub.override({"d/t0": substituted(9)})
    event: dict[str, Any] = {"layout": D, "received_ns": 1, "monotonic_ns": 1, "kind": Kind.EVENT}
    made.hub.put(Batch(values=(5, 7, 6), columns=(0, 1, 0), **event))
    receipt = made.hub.put(Batch(values=(8,), columns=(0,), quality=q.UNCERTAIN, **event))
    assert receipt.is_committed()  # nothing of it is to be kept
    assert said(made)[1:] == [("t1", 7, 0, Kind.EVENT)]
    made.hub.override({})
    assert shown(made, "t0") == (8, q.UNCERTAIN)


def test_a_tag_that_is_gone_is_held_again_once_it_is_back() -> None:
    made = rig()
    other = layout("e")
    made.hub.override({"d/t0": substituted(9), "x/y": substituted(1)})
    made.connect(stream("all", other), layouts=(other,))
    made.hub.override({"d/t0": substituted(9)})
    made.connect(stream("all", D), layouts=(D,))
    made.hub.override({"d/t0": substituted(9)})
    made.put(D, 5, 2)
    assert shown(made, "t0") == (9, HELD)


# --- on the disk --------------------------------------------------------------------------------------------


def one(tag: str, kind: Done = Done.INHIBITED, **more: Any) -> Intervention:
    return Intervention(tag=tag, kind=kind, by="anna", since_ns=1_767_225_600 * S, **more)


TEXT = st.text(max_size=20)
VALUES = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False, allow_infinity=False)
    | TEXT
)
SOME = st.builds(
    Intervention,
    tag=TEXT,
    kind=st.sampled_from(Done),
    value=VALUES,
    by=TEXT,
    why=TEXT,
    since_ns=st.integers(0, 2**62),
    until_ns=st.none() | st.integers(0, 2**62),
)  # fmt: skip


@given(st.lists(SOME, max_size=5))
def test_what_is_kept_comes_back(tmp_path_factory: pytest.TempPathFactory, some: list[Intervention]) -> None:
    file = InterventionFile(RealFileSystem(), tmp_path_factory.mktemp("state"))
    assert file.read().all() == ()
    held = Interventions(some)
    file.write(held)
    assert file.read().all() == held.all()


@pytest.mark.parametrize("crash_at", range(1, 9))
def test_a_power_cut_at_any_step_leaves_the_old_ones_or_the_new_ones(crash_at: int) -> None:
    old, new = Interventions([one("d/a")]), Interventions([one("d/a"), one("d/b")])
    home = Path("/state")
    for seed in range(20):
        disk = FaultyFileSystem(seed)
        InterventionFile(disk, home).write(old)
        disk.operations.clear()
        disk.crash_at = crash_at
        is_done = False
        with contextlib.suppress(Crash):
            InterventionFile(disk, home).write(new)
            is_done = True
        again = disk.after_crash(seed)
        found = InterventionFile(again, home).read().all()
        assert found == new.all() or (found == old.all() and not is_done)
        InterventionFile(again, home).write(new)  # whatever was left behind
        assert InterventionFile(again, home).read().all() == new.all()


def test_a_full_disk_changes_nothing() -> None:
    disk = FaultyFileSystem()
    file = InterventionFile(disk, Path("/state"))
    file.write(Interventions([one("d/a")]))
    disk.room = 10
    with pytest.raises(StorageError, match="interventions: cannot be written: No space left"):
        file.write(Interventions())
    assert file.read().all() == (one("d/a"),)


@pytest.mark.parametrize(
    ("data", "found"), [(b"", "damaged"), (b"12345678\n[]", "damaged"), (b"00000002\n{}", "damaged")]
)
def test_what_is_damaged_is_not_taken_for_nothing(tmp_path: Path, data: bytes, found: str) -> None:
    (tmp_path / FILE).write_bytes(data)
    with pytest.raises(StorageError, match=found):
        InterventionFile(RealFileSystem(), tmp_path).read()


def test_one_thing_is_done_to_a_value_and_one_to_a_control() -> None:
    held = Interventions()
    held = held.with_one(one("d/a", Done.SUBSTITUTED, value=4)).with_one(one("d/a", why="open"))
    assert held.objection("d/a") == "d/a is inhibited by anna since 2026-01-01T00:00:00Z: open"
    assert held.shown() == {"d/a": (4, HELD)}
    held = held.with_one(one("d/a", Done.OUT_OF_SERVICE, until_ns=1_767_225_660 * S))
    assert [found.kind for found in held.all()] == [Done.INHIBITED, Done.OUT_OF_SERVICE]
    held = held.without([one("d/a")])
    until = "out-of-service by anna since 2026-01-01T00:00:00Z until 2026-01-01T00:01:00Z"
    assert held.objection("d/a") == f"d/a is {until}"
    assert held.objection("d/b") == ""
