"""History queries return exactly what was recorded, despite clock steps, restarts and disk damage."""

from __future__ import annotations

import math

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from gateway.core.aggregates.time_functions import FunctionCall
from gateway.core.history import Bucket, HistoryError, HistoryQuery, Pages
from gateway.core.quality import BAD, CLOCK_NOT_SYNCHRONISED, COMM_LOST, GOOD, UNCERTAIN
from gateway.core.samples import Gap, GapReason, Sample
from gateway.disk.block import Compression
from gateway.pipeline.journal import segment_index
from gateway.pipeline.journal.queries import historian
from gateway.pipeline.journal.settings import JournalSettings
from tests.pipeline.journal.historian_model import FAN, PUMP, HistoryModel, complete_page
from tests.pipeline.journal.support import SECOND_NS, N, read_all

pytestmark = pytest.mark.slow

S = SECOND_NS


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", 300)
    monkeypatch.setattr("gateway.disk.segment._PACKED_STEP_BYTES", 1)


numbers = st.integers(-50, 50)
steps = st.one_of(
    st.tuples(st.just("pump"), numbers, st.sampled_from([GOOD, GOOD, GOOD, BAD | COMM_LOST, UNCERTAIN])),
    st.tuples(st.just("fan"), numbers, st.sampled_from(["a", "ab", "abc"])),
    st.tuples(st.just("event"), numbers, st.integers(0, 40)),
    st.tuples(st.just("wait"), st.integers(1, 20), st.none()),
    st.tuples(st.just("maintain"), st.integers(1, 2), st.none()),
    st.tuples(st.just("step"), st.sampled_from([-3000, -40, 40, 3000]), st.none()),
    st.tuples(st.just("restart"), st.integers(-30, 300), st.none()),
)


def build_history(moves: list[tuple[str, int, object]]) -> HistoryModel:
    """Apply `moves` to a new model and return it.

    Some records share a commit and are therefore compressed together.
    """
    past = HistoryModel()
    for verb, number, more in moves:
        if verb == "pump":
            past.put(PUMP, (float(number), float(-number)), quality=more, is_committed=False)  # type: ignore[arg-type]  # as drawn
        elif verb == "fan":
            past.put(FAN, (float(number),), streams=str(more), is_committed=False)
        elif verb == "event":
            source_ns = past.clock.wall_ns() - int(str(more)) * S
            past.put(PUMP, (float(number),), source_ns=source_ns, columns=(1,), is_committed=False)
        elif verb == "wait":
            past.wait(number * S)
        elif verb == "maintain":
            past.wait(number * S)
            past.bench.journal.maintain()
            past.bench.journal.commit()
        elif verb == "step":
            past.clock.now_wall_ns += number * S
        else:
            past.restart(number * S)
        past.wait(S // 2 if verb in ("pump", "fan", "event") else 0)
        if number % 5 == 0:
            past.bench.journal.commit()
    past.bench.journal.commit()
    return past


@settings(max_examples=60, deadline=None)
@given(
    moves=st.lists(steps, min_size=1, max_size=60),
    start=st.one_of(st.integers(-60, 60), st.integers(-3300, 3300)), length=st.integers(1, 6000),
    limit=st.integers(1, 10),
)  # fmt: skip
def test_every_value_in_the_range_is_returned_once_in_recording_order(
    moves: list[tuple[str, int, object]], start: int, length: int, limit: int
) -> None:
    past = build_history(moves)
    origin_ns = 1_700_000_000 * S
    low, high = origin_ns + start * S, origin_ns + (start + length) * S
    rows = past.query(from_ns=low, to_ns=high, limit=limit)
    assert [row for row in rows if isinstance(row, Sample)] == past.values(low, high)
    keys = [row.key for row in rows if isinstance(row, (Sample, Gap))]
    assert keys == sorted(keys)


@settings(max_examples=60, deadline=None)
@given(
    moves=st.lists(steps, min_size=1, max_size=60),
    start=st.integers(-100, 300), length=st.integers(1, 600), every=st.integers(1, 300),
    limit=st.integers(1, 40),
)  # fmt: skip
@example(
    moves=[("pump", 20, GOOD), ("wait", 5, None), ("restart", 3, None), ("event", 5, 20)],
    start=-20, length=30, every=5, limit=40,
)  # fmt: skip
def test_aggregates_match_the_reference_model(
    moves: list[tuple[str, int, object]], start: int, length: int, every: int, limit: int
) -> None:
    # A clock step makes times ambiguous, which the model ignores. Separate tests cover those cases.
    past = build_history(
        [move for move in moves if move[0] != "step" and (move[0] != "restart" or move[1] >= 0)]
    )
    origin_ns = 1_700_000_000 * S
    low, high = origin_ns + start * S, origin_ns + (start + length) * S
    for row in past.query(from_ns=low, to_ns=high, every_ns=every * S, limit=max(limit, 3)):
        assert isinstance(row, Bucket)
        good, not_good, good_ns, area = past.aggregate(row.point.name, row.start_ns, row.end_ns)
        assert (row.count, row.not_good) == (good, not_good)
        assert math.isclose(row.good, min(1.0, good_ns / (row.end_ns - row.start_ns)), abs_tol=1e-12)
        if good_ns:
            assert row.mean is not None
            assert math.isclose(row.mean, area / good_ns, rel_tol=1e-9, abs_tol=1e-6)
            assert row.minimum is not None
            assert row.maximum is not None
            assert row.minimum - 1e-9 <= row.mean <= row.maximum + 1e-9
        else:
            assert row.mean is None


@settings(max_examples=60, deadline=None)
@given(
    moves=st.lists(steps, min_size=1, max_size=60),
    start=st.integers(-100, 300), length=st.integers(1, 900), every=st.integers(1, 60),
    tags=st.sampled_from(["*", "t0", "t1"]),
)  # fmt: skip
@example(
    moves=[
        ("step", 40, None), ("pump", 0, GOOD), ("restart", 0, None), ("step", -3000, None), ("pump", 0, GOOD),
    ],
    start=0, length=41, every=1, tags="*",
)  # fmt: skip
@example(
    moves=[("wait", 1, None), ("pump", 0, GOOD), ("step", -40, None), ("restart", 41, None)],
    start=-6, length=9, every=1, tags="*",
)  # fmt: skip
def test_state_cached_between_pages_does_not_change_the_result(
    moves: list[tuple[str, int, object]], start: int, length: int, every: int, tags: str
) -> None:
    past = build_history(moves)
    low = (1_700_000_000 + start) * S
    params = {"from_ns": low, "to_ns": low + length * S, "every_ns": every * S, "limit": 9}
    params["wanted"] = lambda _device, tag: tags in ("*", tag)
    assert past.query(**params) == past.query(remembers=False, **params)


spans = st.tuples(st.integers(-60, 300), st.integers(1, 300))


@settings(max_examples=40, deadline=None)
@given(moves=st.lists(steps, min_size=1, max_size=40), pump=spans, fan=spans)
@example(
    moves=[
        ("wait", 8, None), ("maintain", 1, None), ("event", -36, 7), ("wait", 19, None), ("restart", 0, None),
        ("wait", 8, None), ("restart", 1, None), ("event", 7, 21), ("pump", -9, BAD | COMM_LOST),
        ("maintain", 1, None), ("pump", 43, UNCERTAIN),
    ],
    pump=(31, 4), fan=(42, 24),
)  # fmt: skip
def test_per_device_ranges_give_the_same_result_together_and_separately(
    moves: list[tuple[str, int, object]], pump: tuple[int, int], fan: tuple[int, int]
) -> None:
    # After a clock step, how long a value is assumed to hold depends on how far the query reads.
    past = build_history(
        [move for move in moves if move[0] != "step" and (move[0] != "restart" or move[1] >= 0)]
    )
    origin_ns = past.samples[0].time_ns if past.samples else past.clock.wall_ns()
    ranges = {
        device: (origin_ns + first * S, origin_ns + (first + length) * S)
        for device, (first, length) in (("fan", fan), ("pump", pump))
    }

    def buckets(*devices: str) -> list[Bucket]:
        from_ns = min([ranges[device][0] for device in devices])
        to_ns = max([ranges[device][1] for device in devices])
        query = HistoryQuery(
            wanted=lambda device, _tag: device in devices,
            from_ns=from_ns,
            to_ns=to_ns,
            every_ns=to_ns - from_ns,
            functions=(FunctionCall("mean"), FunctionCall("delta"), FunctionCall("std")),
            own_ns=ranges,
        )
        rows = complete_page(past.historian().query(query, past.now)).rows
        return [row for row in rows if isinstance(row, Bucket)]

    assert buckets("fan", "pump") == [*buckets("fan"), *buckets("pump")]


def test_aggregate_pages_read_earlier_data_once_even_for_a_tag_without_values() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    past.put(PUMP, (7.0,), columns=(1,))
    for number in range(1500):
        past.put(PUMP, (float(number),), columns=(0,))
        past.wait(S)
    total_bytes = sum(segment.size for segment in past.bench.journal._lanes[0].log.segments())
    past.disk.bytes_read = 0
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 1500 * S, every_ns=10 * S, limit=10)
    assert sum(row.count for row in rows if isinstance(row, Bucket)) == 1501
    assert {(row.good, row.mean) for row in rows if row.point.tag == "t1"} == {(1.0, 7.0)}
    assert past.disk.bytes_read < 6 * total_bytes  # in 30 pages


def test_records_without_the_requested_tag_do_not_affect_its_aggregates() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(40):
        past.put(PUMP, (float(number),), columns=(number % 2,))
        past.wait(S)
    params = {"from_ns": origin_ns, "to_ns": origin_ns + 40 * S, "every_ns": S, "limit": 3}
    rows = past.query(wanted=lambda _device, tag: tag == "t1", **params)
    assert [row.last for row in rows if isinstance(row, Bucket) and row.count] == list(range(1, 40, 2))


@pytest.mark.parametrize("limit", [1, 2, 3, 7, 100])
def test_pages_of_any_size_add_up_to_the_full_result(limit: int) -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(40):
        past.put(FAN, (float(number),), streams="ab")
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
        if number == 20:
            past.restart(5 * S)
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 100 * S, limit=limit)
    assert [row for row in rows if isinstance(row, Sample)] == past.samples
    assert [row.why for row in rows if isinstance(row, Gap)] == [GapReason.OFF]


def test_unchanged_value_holds_only_while_the_gateway_runs() -> None:
    past = HistoryModel()
    past.put(PUMP, (10.0, 0.0))
    for _ in range(10):
        past.wait(60 * S)
        past.bench.journal.maintain()
    origin_ns = past.samples[0].time_ns
    past.restart(300 * S)  # off for five of the last ten minutes of the range
    past.wait(300 * S)  # running again, but the device reports nothing
    rows = past.query(from_ns=origin_ns + 300 * S, to_ns=origin_ns + 1200 * S, every_ns=300 * S)
    pump = [row for row in rows if isinstance(row, Bucket) and row.point.name == "pump/t0"]
    assert [(row.mean, row.minimum, row.good, row.count) for row in pump] == [
        (10.0, 10.0, 1.0, 0), (None, None, 0.0, 0), (None, None, 0.0, 0),
    ]  # fmt: skip
    [gap] = past.query(from_ns=origin_ns + 300 * S, to_ns=origin_ns + 1200 * S)
    assert isinstance(gap, Gap)
    assert (gap.why, gap.from_ns - origin_ns, gap.to_ns - origin_ns) == (GapReason.OFF, 600 * S, 900 * S)


def test_after_a_power_cut_values_hold_until_the_last_mark_on_disk() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    past.put(PUMP, (10.0, 0.0))
    for _ in range(100):
        past.wait(S)
        past.bench.journal.maintain()
        past.bench.journal.commit()
    past.wait(S // 2)
    past.boots += 1  # no clean stop; boot an hour later
    past.wait(3600 * S)
    past.clock.now_ns = S
    past.start()
    [gap] = past.query(from_ns=origin_ns + 50 * S, to_ns=origin_ns + 3700 * S)
    assert isinstance(gap, Gap)
    assert origin_ns + 99 * S <= gap.from_ns <= origin_ns + 100 * S
    assert gap.to_ns == origin_ns + 3700 * S + S // 2
    [bucket, *_] = past.query(from_ns=origin_ns, to_ns=origin_ns + 200 * S, every_ns=200 * S)
    assert isinstance(bucket, Bucket)
    assert 99 / 200 <= bucket.good <= 100 / 200


def test_forward_clock_step_is_a_gap_and_a_backward_step_repeats_the_hour() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    past.put(FAN, (1.0,))
    past.wait(60 * S)
    past.clock.now_wall_ns += 3600 * S
    past.put(FAN, (2.0,))
    past.wait(60 * S)
    past.clock.now_wall_ns -= 3600 * S
    past.put(FAN, (4.0,))
    past.wait(60 * S)
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 7200 * S)
    assert [row.value if isinstance(row, Sample) else row.why for row in rows] == [
        1.0, GapReason.STEPPED, 2.0, GapReason.STEPPED, 4.0,
    ]  # fmt: skip
    gaps = [row for row in rows if isinstance(row, Gap)]
    assert [(gap.from_ns - origin_ns, gap.to_ns - origin_ns) for gap in gaps] == [
        (60 * S, 3660 * S), (3720 * S, 120 * S),
    ]  # fmt: skip
    buckets = past.query(from_ns=origin_ns, to_ns=origin_ns + 3780 * S, every_ns=60 * S)
    means = {
        (row.start_ns - origin_ns) // S: (row.mean, row.good) for row in buckets if isinstance(row, Bucket)
    }
    assert means[0] == (1.0, 1.0)
    assert means[60] == (None, 0.0)  # skipped by the clock step
    assert means[120] == (4.0, 1.0)
    assert means[3660] == (2.0, 1.0)


def test_damaged_record_is_a_gap_and_no_value_holds_across_it() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(60):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    lane = past.bench.journal._lanes[0]
    segment = lane.log.segments()[1]
    content = past.disk.entries[segment.path].content
    content[len(content) // 2] ^= 0x10
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 60 * S, wanted=lambda _device, tag: tag == "t0")
    values = [row.value for row in rows if isinstance(row, Sample)]
    lost = [number for number in range(60) if float(number) not in values]
    assert len(lost) == 1
    [gap] = [row for row in rows if isinstance(row, Gap)]
    assert gap.why is GapReason.DAMAGED
    assert (gap.from_ns - origin_ns, gap.to_ns - origin_ns) == ((lost[0] - 1) * S, (lost[0] + 1) * S)
    index = rows.index(gap)
    assert rows[index - 1].value == lost[0] - 1  # type: ignore[union-attr]  # that row is a sample
    assert past.bench.journal.stats().quarantined_ranges == 1
    buckets = past.query(
        from_ns=origin_ns, to_ns=origin_ns + 60 * S, every_ns=S, wanted=lambda _, tag: tag == "t0"
    )
    not_good = [
        (row.start_ns - origin_ns) // S for row in buckets if isinstance(row, Bucket) and row.good < 1
    ]
    assert not_good == [lost[0] - 1, lost[0]]


def test_query_is_read_in_small_steps_and_pages_of_bounded_work(monkeypatch: pytest.MonkeyPatch) -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(300):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    monkeypatch.setattr("gateway.pipeline.journal.queries.lane_scan.READ_BYTES", 400)
    monkeypatch.setattr(historian, "PAGE_BYTES_MAX", 4000)
    most, pages, after = 0, 0, ""
    row_count = 0
    while after or not pages:
        query = HistoryQuery(
            wanted=lambda d, t: (d, t) == ("pump", "t9"),
            from_ns=origin_ns,
            to_ns=origin_ns + 300 * S,
            after=after,
        )

        def watched(pages: Pages) -> Pages:
            nonlocal most
            while True:
                before = past.disk.bytes_read
                try:
                    next(pages)
                except StopIteration as end:
                    return end.value  # type: ignore[no-any-return]  # a page
                finally:
                    most = max(most, past.disk.bytes_read - before)
                yield

        page = complete_page(watched(past.historian().query(query, past.now)))
        row_count += len(page.rows)
        after = page.after
        pages += 1
    assert row_count == 0  # the tag does not exist, so the whole history was scanned, page by page
    assert pages > 3
    assert most < 3 * 4096  # one chunk and one definition


def test_short_query_over_a_long_history_reads_little() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(2000):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    total_bytes = sum(segment.size for segment in past.bench.journal._lanes[0].log.segments())
    past.disk.bytes_read = 0
    rows = past.query(
        from_ns=origin_ns + 1000 * S, to_ns=origin_ns + 1003 * S, wanted=lambda _, tag: tag == "t0"
    )
    assert [row.value for row in rows if isinstance(row, Sample)] == [1000.0, 1001.0, 1002.0]
    assert past.disk.bytes_read < 20_000 < total_bytes // 5
    past.disk.bytes_read = 0
    past.query(from_ns=origin_ns + 1000 * S, to_ns=origin_ns + 1003 * S, every_ns=S)
    assert past.disk.bytes_read < 40_000


def test_late_device_events_are_aggregated_at_their_source_time() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    past.wait(100 * S)
    past.put(FAN, (1.0,), source_ns=origin_ns + 80 * S)
    past.put(FAN, (9.0,), source_ns=origin_ns + 20 * S)
    past.wait(20 * S)
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 120 * S, every_ns=60 * S)
    assert [(row.count, row.maximum, row.good) for row in rows if isinstance(row, Bucket)] == [
        (1, 9.0, 0.0), (1, 1.0, pytest.approx(40 / 60)),
    ]  # fmt: skip


def test_query_can_filter_by_recording_time() -> None:
    """Values that were backfilled late are found by recording time, whatever their own timestamps."""
    past = HistoryModel()
    for number in range(200):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    since_ns = past.clock.wall_ns()
    for number in range(20):
        past.put(PUMP, (float(-number),), source_ns=since_ns - (150 - number) * S, columns=(0,))
        past.wait(S)
    query = HistoryQuery(
        wanted=lambda _device, tag: tag == "t0",
        from_ns=since_ns - 145 * S,
        to_ns=since_ns,
        recorded_from_ns=since_ns,
    )
    historian = past.bench.journal.historian()
    page = complete_page(historian.query(query, past.now))
    assert [row.value for row in page.rows if isinstance(row, Sample)] == [float(-n) for n in range(5, 20)]


def test_values_thinned_from_a_backlog_are_reported_as_missing() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    past.put(FAN, (1.0,))
    past.wait(30 * S)
    past.put(FAN, (2.0,), missing=7)
    past.wait(30 * S)
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 60 * S)
    assert [row.missing for row in rows if isinstance(row, Sample)] == [0, 7]
    [bucket] = past.query(from_ns=origin_ns, to_ns=origin_ns + 60 * S, every_ns=60 * S)
    assert isinstance(bucket, Bucket)
    # the value before the second sample is unknown
    assert (bucket.count, bucket.good, bucket.mean) == (2, 0.5, 2.0)


def test_records_from_before_the_clock_was_set_are_found_at_their_true_time() -> None:
    past = HistoryModel()
    true_ns = past.clock.wall_ns()
    past.clock.now_wall_ns = 1000 * S  # no battery-backed clock
    past.clock.is_synchronised = lambda: False  # type: ignore[method-assign]  # for this test
    past.put(FAN, (1.0,), time_quality=CLOCK_NOT_SYNCHRONISED)
    past.wait(60 * S)
    assert [row.time_ns for row in past.query(from_ns=0, to_ns=2000 * S) if isinstance(row, Sample)] == [
        1000 * S
    ]
    past.clock.now_wall_ns = true_ns + 60 * S
    del past.clock.is_synchronised
    past.bench.journal.maintain()
    past.put(FAN, (2.0,))
    past.wait(60 * S)
    rows = past.query(from_ns=true_ns, to_ns=true_ns + 120 * S)
    assert [(row.value, row.time_ns - true_ns) for row in rows if isinstance(row, Sample)] == [
        (1.0, 0), (2.0, 60 * S),
    ]  # fmt: skip
    assert [row for row in past.query(from_ns=0, to_ns=2000 * S) if isinstance(row, Sample)] == []
    means = [row.mean for row in past.query(from_ns=true_ns, to_ns=true_ns + 120 * S, every_ns=60 * S)]  # type: ignore[union-attr]  # spans
    assert means == [1.0, 2.0]


def test_query_reads_only_what_it_needs_before_and_after_the_clock_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("gateway.pipeline.journal.segment_index.CHUNK_BYTES", 1000)
    past = HistoryModel()
    true_ns = past.clock.wall_ns()
    past.clock.now_wall_ns = 1000 * S
    past.clock.is_synchronised = lambda: False  # type: ignore[method-assign]  # for this test
    for number in range(600):
        past.put(FAN, (float(number),), time_quality=CLOCK_NOT_SYNCHRONISED)
        past.put(PUMP, (1.0, 2.0), source_ns=true_ns + number * 60 * S)  # the device has a clock
        past.wait(60 * S)

    def fan_values(begin_ns: int) -> list[object]:
        past.disk.bytes_read = 0
        rows = past.query(from_ns=begin_ns, to_ns=begin_ns + 120 * S)
        return [row.value for row in rows if isinstance(row, Sample) and row.point.device == "fan"]

    past.disk.bytes_read = 0
    assert len(past.query(from_ns=0, to_ns=true_ns + 1000 * 60 * S)) > 1000
    total_bytes = past.disk.bytes_read
    assert fan_values(1000 * S + 300 * 60 * S) == [300.0, 301.0]
    assert past.disk.bytes_read < total_bytes // 5
    past.clock.now_wall_ns = true_ns + 600 * 60 * S
    del past.clock.is_synchronised
    past.bench.journal.maintain()
    assert fan_values(true_ns + 300 * 60 * S) == [300.0, 301.0]
    assert past.disk.bytes_read < total_bytes // 5


@pytest.mark.integration
@pytest.mark.parametrize("compression", list(Compression))
def test_history_is_the_same_with_and_without_compression(
    compression: Compression, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "tests.pipeline.journal.historian_model.SETTINGS",
        JournalSettings(segment_bytes=30_000, mark_ms=1000, compression=compression),
    )
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(60):  # many records per commit, so that they are compressed together
        for more in range(20):
            past.put(PUMP, (float(number * 20 + more), 0.0), is_committed=False)
            past.wait(S // 20)
        past.bench.journal.commit()
    for low, high in ((0, 60), (7, 8), (31, 33), (59, 60)):
        rows = past.query(from_ns=origin_ns + low * S, to_ns=origin_ns + high * S, limit=17)
        assert rows == past.values(origin_ns + low * S, origin_ns + high * S)
    for row in past.query(from_ns=origin_ns + 20 * S, to_ns=origin_ns + 40 * S, every_ns=S):
        assert isinstance(row, Bucket)
        assert row.count == 20
        assert row.good == 1.0


def test_compressed_block_returns_only_records_in_range_and_each_once() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for hours in (10, -10, 0):  # the clock is wrong for a while, all within one commit
        for number in range(12):
            past.put(FAN, (float(number),), is_committed=False)
            past.wait(S)
        past.clock.now_wall_ns += hours * 3600 * S
    past.bench.journal.commit()
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 100 * S)
    values = [row for row in rows if isinstance(row, Sample)]
    assert len(values) == 24
    assert values == past.values(origin_ns, origin_ns + 100 * S)


def test_query_restarts_if_segments_are_deleted_while_it_reads() -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(300):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    query = HistoryQuery(wanted=lambda _, tag: tag == "t0", from_ns=origin_ns, to_ns=origin_ns + 300 * S)
    pages = past.historian().query(query, past.now)
    next(pages)
    next(pages)
    next(pages)
    past.bench.journal._lanes[N].delete_delivered(10)
    past.bench.journal.commit()
    values = [row.value for row in complete_page(pages).rows if isinstance(row, Sample)]
    left = numbers_of(past)
    assert values == left
    assert 0 < len(left) < 300


def numbers_of(past: HistoryModel) -> list[float]:
    reader = past.bench.journal.reader(N, (0, 0))
    return [record.batch.values[0] for record in read_all(reader)]  # type: ignore[misc]  # floats


@pytest.mark.parametrize(
    ("words", "expected_text"),
    [
        ({"from_ns": 5, "to_ns": 5}, "end of the time range must be after its start"),
        ({"from_ns": 0, "to_ns": 5, "limit": 0}, "limit: found 0"),
        ({"from_ns": 0, "to_ns": 5, "limit": 10_001}, "limit: found 10001"),
        ({"from_ns": 0, "to_ns": 5, "after": "x"}, "after: found 'x'"),
        ({"from_ns": 0, "to_ns": 5, "after": "1-2-" + "9" * 30}, "after: found"),
        ({"from_ns": 0, "to_ns": 5, "every_ns": 0}, "every: expected"),
        ({"from_ns": 0, "to_ns": 5, "every_ns": 2, "after": "3"}, "after: found '3'"),
        ({"from_ns": 0, "to_ns": 5, "every_ns": 2, "after": "6"}, "after: found '6'"),
    ],
)
def test_invalid_query_is_rejected_with_a_reason(words: dict[str, int], expected_text: str) -> None:
    past = HistoryModel()
    query = HistoryQuery(wanted=lambda _device, _tag: True, **words)  # type: ignore[arg-type]  # keywords
    with pytest.raises(HistoryError, match=expected_text):
        complete_page(past.historian().query(query, past.now))


def test_segment_of_an_older_version_without_an_index_is_scanned_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    past = HistoryModel()
    origin_ns = past.clock.wall_ns()
    for number in range(100):
        past.put(PUMP, (float(number), 0.0))
        past.wait(S)
    lane = past.bench.journal._lanes[0]
    for segment in lane.log.segments()[:-1]:
        segment.note = b""
    rows = past.query(from_ns=origin_ns, to_ns=origin_ns + 100 * S, wanted=lambda _, tag: tag == "t0")
    assert [row.value for row in rows if isinstance(row, Sample)] == [float(n) for n in range(100)]
    past.disk.bytes_read = 0
    past.query(from_ns=origin_ns, to_ns=origin_ns + S)
    assert past.disk.bytes_read < 12_000
