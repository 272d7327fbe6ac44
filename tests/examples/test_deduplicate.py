"""Tests of the example deduplicator for receivers, compared with a set of all received messages."""

from __future__ import annotations

import io
import json
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from examples.deduplicate import Deduplicator, Ranges

ROOT = Path(__file__).parents[2]
MESSAGES = st.tuples(
    st.sampled_from(["gw1", "gw2"]),
    st.sampled_from(["d1/a", "d1/b", "d2/a"]),
    st.integers(1, 3),
    st.integers(1, 25),
    st.sampled_from([0, 0, 0, 1]),
)


@given(st.lists(st.integers(0, 60), max_size=80), st.integers(0, 70), st.integers(0, 70))
def test_ranges_behave_like_a_set_and_merge_adjacent_numbers(
    numbers: list[int], first: int, last: int
) -> None:
    ranges, model = Ranges(), set[int]()
    for number in numbers:
        assert ranges.add(number) is (number not in model)
        model.add(number)
    assert [number for number in range(-1, 80) if number in ranges] == sorted(model)
    runs = list(ranges)
    assert all(run[1] + 1 < next_run[0] for run, next_run in pairwise(runs)), runs
    missing = [number for run in ranges.missing(first, last) for number in range(run[0], run[1] + 1)]
    assert missing == [number for number in range(first, last + 1) if number not in model]


@settings(deadline=None)
@given(st.lists(st.one_of(MESSAGES, st.just("restart")), max_size=150))
def test_drops_exactly_the_duplicates_in_any_order_and_across_restarts(story: list[object]) -> None:
    deduplicator, model = Deduplicator(), set[object]()
    for message in story:
        if message == "restart":
            deduplicator = Deduplicator.from_json(deduplicator.to_json())
            continue
        gateway, topic, epoch, seq, part = message  # type: ignore[misc]  # a tuple of MESSAGES
        assert deduplicator.accept(gateway, topic, epoch, seq, part) is (message not in model)
        model.add(message)
    assert deduplicator.forgotten == 0


@settings(deadline=None)
@given(st.data())
def test_delivered_records_are_compacted_and_still_deduplicated(data: st.DataObject) -> None:
    """Simulate a real gateway: records in order, some resent after a crash, and `delivered` updates."""
    deduplicator, model = Deduplicator(), set[object]()
    seq, delivered = 0, 0
    for _step in range(data.draw(st.integers(1, 20))):
        repeat_from = data.draw(st.integers(max(0, delivered - 3), seq))
        new_upto = seq + data.draw(st.integers(0, 4))
        for number in range(repeat_from + 1, new_upto + 1):
            topics = ["d/a", "d/b", "d/c"][: 1 + number % 3]
            if data.draw(st.integers(0, 9)) == 0:  # the connection drops in the middle of a record
                topics = topics[:1]
            for topic in topics:
                assert deduplicator.accept("gw", topic, 1, number) is ((topic, number) not in model)
                model.add((topic, number))
            if len(topics) < 1 + number % 3:
                new_upto = number - 1  # not acknowledged, so it will be resent
                break
        seq = max(seq, new_upto)
        if data.draw(st.booleans()):
            delivered = max(delivered, new_upto)
            deduplicator.status("gw", {"delivered": [1, new_upto], "committed": [1, seq]})
    received = {number for _topic, number in model if isinstance(number, int)}  # type: ignore[misc]  # pairs
    assert not [gap for gap in deduplicator.gaps("gw") if set(range(gap.first, gap.last + 1)) & received]
    deduplicator.status("gw", {"delivered": [2, 0]})
    epochs = json.loads(deduplicator.to_json())["gateways"].get("gw", {})
    assert [epoch_state["open"] for epoch_state in epochs.values()] == [[]] * len(epochs)
    for topic, number in model:  # type: ignore[misc]  # pairs
        assert not deduplicator.accept("gw", topic, 1, number), "it came before"


def test_late_record_below_delivered_is_accepted_on_all_topics() -> None:
    deduplicator = Deduplicator()
    deduplicator.accept("gw", "a", 1, 1)
    deduplicator.status("gw", {"delivered": [1, 5]})
    assert deduplicator.accept("gw", "a", 1, 3), "lost on the way to us, and repeated after a crash"
    deduplicator.status("gw", {"delivered": [1, 2]})  # from the next run, which has an older position
    assert deduplicator.accept("gw", "b", 1, 3)
    assert not deduplicator.accept("gw", "b", 1, 3)
    assert not deduplicator.accept("gw", "a", 1, 1)


def test_retained_status_does_not_mark_records_as_delivered() -> None:
    deduplicator = Deduplicator()
    assert deduplicator.accept("gw", "a", 1, 1)
    deduplicator.status("gw", {"delivered": [1, 9], "committed": [1, 9]}, is_retained=True)
    assert deduplicator.accept("gw", "b", 1, 1), "the broker still had it in its queue for us"


def test_gaps_below_committed_are_reported_as_final_or_not() -> None:
    deduplicator = Deduplicator(one_message=True)
    for seq in (1, 2, 5, 9, 12):
        deduplicator.accept("gw", "a", 7, seq)
    deduplicator.status("gw", {"committed": [7, 11], "delivered": [7, 6]})
    assert [(gap.epoch, gap.first, gap.last, gap.is_final) for gap in deduplicator.gaps("gw")] == [
        (7, 3, 4, True),
        (7, 6, 6, True),
        (7, 7, 8, False),
        (7, 10, 11, False),
    ]
    assert deduplicator.gaps("other") == []
    deduplicator.status("gw", {"committed": [8, 0], "delivered": [8, 0]})
    assert all(gap.is_final for gap in deduplicator.gaps("gw"))


def test_state_size_depends_only_on_the_gaps() -> None:
    deduplicator = Deduplicator(one_message=True)
    for seq in range(1, 100_001):
        assert deduplicator.accept("gw", f"plant/d{seq % 12}", 1, seq)
    assert len(deduplicator.to_json()) < 200
    assert not deduplicator.accept("gw", "plant/d1", 1, 50_000)


def test_exceeding_the_limits_risks_duplicates_but_never_drops_a_message() -> None:
    deduplicator = Deduplicator(ranges_max=10, open_max=20, epochs_max=3)
    for epoch in range(1, 6):
        for seq in range(2, 200, 2):  # a gap after every message
            assert deduplicator.accept("gw", "a", epoch, seq)
    assert deduplicator.forgotten > 0
    state = json.loads(deduplicator.to_json())
    assert len(state["gateways"]["gw"]) == 3
    assert sum(len(epoch_state["seen"]) for epoch_state in state["gateways"]["gw"].values()) <= 30
    assert sum(len(epoch_state["open"]) for epoch_state in state["gateways"]["gw"].values()) <= 20
    assert not deduplicator.accept("gw", "a", 5, 198), "recent messages are still recognised"


def test_state_is_saved_atomically_and_invalid_state_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "known.json"
    deduplicator = Deduplicator.load(str(path))
    deduplicator.accept("gw", "a", 1, 1)
    deduplicator.save(str(path))
    deduplicator.accept("gw", "a", 1, 2)
    deduplicator.save(str(path))
    assert [entry.name for entry in tmp_path.iterdir()] == ["known.json"]
    reloaded = Deduplicator.load(str(path))
    assert not reloaded.accept("gw", "a", 1, 2)
    assert reloaded.accept("gw", "a", 1, 3)
    path.write_text("[]")
    with pytest.raises(ValueError, match="expected a deduplicator state"):
        Deduplicator.load(str(path))


def test_script_filters_the_output_of_a_subscriber(tmp_path: Path) -> None:
    def line(topic: str, retained: int = 0, **payload: object) -> str:
        return f"{retained} {topic} {json.dumps(payload)}\n"

    first = (
        line("plant/d1", v=1, e=1, n=1) + line("plant/d1", v=1, e=1, n=1) + line("plant/d1", v=2, e=1, n=3)
    )
    status = line("gateway/gw/status", state="online", committed=[1, 3], delivered=[1, 3])
    command = [sys.executable, "examples/deduplicate.py", "--gateway", "gw", "--state", str(tmp_path / "s")]
    done = subprocess.run(
        command, input=first + status + "0 other plain text\n", capture_output=True, text=True, check=False,
        cwd=ROOT,
    )  # fmt: skip
    assert [
        json.loads(output_line.split(" ", 2)[2])["n"]
        for output_line in io.StringIO(done.stdout)
        if "plant" in output_line
    ] == [
        1,
        3,
    ]
    assert "0 other plain text" in done.stdout
    assert done.stderr == "2 new, 1 duplicates\nmissing: epoch 1: 2 to 2 lost in transit\n"
    assert done.returncode == 1
    done = subprocess.run(
        command, input=first + line("plant/d1", v=5, e=1, n=2), capture_output=True, text=True, check=False,
        cwd=ROOT,
    )  # fmt: skip
    assert [json.loads(output_line.split(" ", 2)[2])["n"] for output_line in io.StringIO(done.stdout)] == [2]
    assert done.returncode == 0
