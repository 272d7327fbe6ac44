"""Manual overrides of tags: their effect on batches and commands, and their storage on disk."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.errors import StorageError
from gateway.core.point import Point, ValueType
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.commands.interventions import FILE, Intervention, InterventionFile, Interventions
from gateway.pipeline.commands.interventions import Kind as Done
from gateway.pipeline.commands.override_targets import OverrideTargets
from gateway.pipeline.flow.values.overrides import OUT_OF_SERVICE, mark_substituted
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.pipeline.flow.hub_rig import Rig, S, layout, stream

SUBSTITUTED_QUALITY = q.UNCERTAIN | q.SUBSTITUTED
D = layout()


def rig() -> Rig:
    hub_rig = Rig(stream("all", D), layouts=(D,))
    hub_rig.put(D, 1, 2)
    return hub_rig


def value_and_quality(hub_rig: Rig, tag: str) -> tuple[Any, int]:
    reading = hub_rig.hub.image.find("d", tag)
    assert reading is not None
    return reading.value, reading.quality


def recorded_rows(hub_rig: Rig) -> list[tuple[Any, ...]]:
    return [
        (point.tag, value, quality, batch.kind)
        for _, _, batch in hub_rig.journal.records[1:]
        for point, value, quality, _ in batch.rows()
    ]


def test_substitute_applies_at_once_and_release_restores_the_latest_device_value() -> None:
    hub_rig = rig()
    hub_rig.hub.override({"d/t0": mark_substituted(9)})
    assert value_and_quality(hub_rig, "t0") == (9, SUBSTITUTED_QUALITY)
    hub_rig.put(D, 5, 2)
    hub_rig.put(D, 6, 3)
    assert (value_and_quality(hub_rig, "t0"), value_and_quality(hub_rig, "t1")) == (
        (9, SUBSTITUTED_QUALITY),
        (3, 0),
    )
    hub_rig.hub.override({"d/t0": OUT_OF_SERVICE})
    assert value_and_quality(hub_rig, "t0") == (None, q.BAD | q.BLOCKED)
    hub_rig.hub.override({})
    assert value_and_quality(hub_rig, "t0") == (6, 0)
    assert recorded_rows(hub_rig) == [
        ("t0", 9, SUBSTITUTED_QUALITY, BatchKind.EVENT),
        ("t1", 3, 0, BatchKind.SCAN),
        ("t0", None, q.BAD | q.BLOCKED, BatchKind.EVENT),
        ("t0", 6, 0, BatchKind.EVENT),
    ]
    hub_rig.put(D, 6, 3)
    assert len(recorded_rows(hub_rig)) == 4


def test_substitute_does_not_carry_the_device_timestamp() -> None:
    hub_rig = rig()
    hub_rig.hub.override({"d/t0": mark_substituted(9)})
    hub_rig.hub.put(
        Batch(layout=D, values=(5, 3), source_time_ns=7 * S, native=4, received_ns=1, monotonic_ns=1)
    )
    view = hub_rig.hub.image.snapshot(D).view()
    assert (view.values, view.source_ns, view.native) == ((9, 3), (None, 7 * S), (None, 4))


def test_device_events_are_dropped_while_the_point_is_overridden() -> None:
    hub_rig = rig()
    hub_rig.hub.override({"d/t0": mark_substituted(9)})
    event: dict[str, Any] = {"layout": D, "received_ns": 1, "monotonic_ns": 1, "kind": BatchKind.EVENT}
    hub_rig.hub.put(Batch(values=(5, 7, 6), columns=(0, 1, 0), **event))
    receipt = hub_rig.hub.put(Batch(values=(8,), columns=(0,), quality=q.UNCERTAIN, **event))
    assert receipt.is_committed()  # there is nothing to store
    assert recorded_rows(hub_rig)[1:] == [("t1", 7, 0, BatchKind.EVENT)]
    hub_rig.hub.override({})
    assert value_and_quality(hub_rig, "t0") == (8, q.UNCERTAIN)


def test_override_applies_again_when_a_removed_tag_returns() -> None:
    hub_rig = rig()
    other = layout("e")
    hub_rig.hub.override({"d/t0": mark_substituted(9), "x/y": mark_substituted(1)})
    hub_rig.connect(stream("all", other), layouts=(other,))
    hub_rig.hub.override({"d/t0": mark_substituted(9)})
    hub_rig.connect(stream("all", D), layouts=(D,))
    hub_rig.hub.override({"d/t0": mark_substituted(9)})
    hub_rig.put(D, 5, 2)
    assert value_and_quality(hub_rig, "t0") == (9, SUBSTITUTED_QUALITY)


# --- storage ------------------------------------------------------------------------------------------------


def make_intervention(tag: str, kind: Done = Done.INHIBITED, **more: Any) -> Intervention:
    return Intervention(tag=tag, kind=kind, by="anna", since_ns=1_767_225_600 * S, **more)


TEXT = st.text(max_size=20)
VALUES = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False, allow_infinity=False)
    | TEXT
)
INTERVENTIONS = st.builds(
    Intervention,
    tag=TEXT,
    kind=st.sampled_from(Done),
    value=VALUES,
    by=TEXT,
    why=TEXT,
    since_ns=st.integers(0, 2**62),
    until_ns=st.none() | st.integers(0, 2**62),
)  # fmt: skip


@given(st.lists(INTERVENTIONS, max_size=5))
def test_overrides_round_trip_through_the_file(
    tmp_path_factory: pytest.TempPathFactory, some: list[Intervention]
) -> None:
    file = InterventionFile(RealFileSystem(), tmp_path_factory.mktemp("state"))
    assert file.read().all() == ()
    overrides = Interventions(some)
    file.write(overrides)
    assert file.read().all() == overrides.all()


@pytest.mark.parametrize("crash_at", range(1, 9))
def test_power_cut_at_any_step_leaves_the_old_or_the_new_overrides(crash_at: int) -> None:
    old, new = (
        Interventions([make_intervention("d/a")]),
        Interventions([make_intervention("d/a"), make_intervention("d/b")]),
    )
    state_dir = Path("/state")
    for seed in range(20):
        disk = FaultyFileSystem(seed)
        InterventionFile(disk, state_dir).write(old)
        disk.operations.clear()
        disk.crash_at = crash_at
        is_done = False
        with contextlib.suppress(Crash):
            InterventionFile(disk, state_dir).write(new)
            is_done = True
        recovered = disk.after_crash(seed)
        stored = InterventionFile(recovered, state_dir).read().all()
        assert stored == new.all() or (stored == old.all() and not is_done)
        InterventionFile(recovered, state_dir).write(new)  # must work despite any leftover files
        assert InterventionFile(recovered, state_dir).read().all() == new.all()


def test_a_full_disk_changes_nothing() -> None:
    disk = FaultyFileSystem()
    file = InterventionFile(disk, Path("/state"))
    file.write(Interventions([make_intervention("d/a")]))
    disk.room = 10
    with pytest.raises(StorageError, match="interventions: cannot be written: No space left"):
        file.write(Interventions())
    assert file.read().all() == (make_intervention("d/a"),)


@pytest.mark.parametrize(
    ("data", "found"), [(b"", "corrupt"), (b"12345678\n[]", "corrupt"), (b"00000002\n{}", "corrupt")]
)
def test_damaged_file_raises_instead_of_reading_as_empty(tmp_path: Path, data: bytes, found: str) -> None:
    (tmp_path / FILE).write_bytes(data)
    with pytest.raises(StorageError, match=found):
        InterventionFile(RealFileSystem(), tmp_path).read()


def targets_of(overrides: Interventions) -> OverrideTargets:
    targets = OverrideTargets(None, {"d/a": Point(device="d", tag="a", type=ValueType.INT)}.get)
    targets.activate(overrides.all())
    return targets


def test_tag_has_at_most_one_value_override_and_one_control_override() -> None:
    overrides = Interventions()
    overrides = overrides.with_added(make_intervention("d/a", Done.SUBSTITUTED, value=4)).with_added(
        make_intervention("d/a", why="open")
    )
    assert (
        targets_of(overrides).rejection_reason("d/a")
        == "d/a is inhibited by anna since 2026-01-01T00:00:00Z: open"
    )
    assert targets_of(overrides).overridden_values() == {"d/a": (4, SUBSTITUTED_QUALITY)}
    overrides = overrides.with_added(
        make_intervention("d/a", Done.OUT_OF_SERVICE, until_ns=1_767_225_660 * S)
    )
    assert [override.kind for override in overrides.all()] == [Done.INHIBITED, Done.OUT_OF_SERVICE]
    overrides = overrides.without([make_intervention("d/a")])
    until = "out-of-service by anna since 2026-01-01T00:00:00Z until 2026-01-01T00:01:00Z"
    assert targets_of(overrides).rejection_reason("d/a") == f"d/a is {until}"
    assert targets_of(overrides).rejection_reason("d/b") == ""
