"""With restarts, outages and old events, a span's aggregates do not depend on the range or the page size."""

from __future__ import annotations

import random
from itertools import combinations

import pytest

from gateway.core.quality import BAD, COMM_LOST, GOOD, UNCERTAIN
from gateway.pipeline.journal import segment_index
from gateway.pipeline.views.history import span_quality
from tests.pipeline.journal.historian_model import PUMP, HistoryModel
from tests.pipeline.journal.support import SECOND_NS, N
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

SPAN_NS = 4 * SECOND_NS


def record(chance: random.Random, *more: str) -> HistoryModel:
    past, moves = HistoryModel(), ["scan", "lost", "event", "restart", "seal", *more]
    weights = [chance.choice([1, 4]) for _ in moves]
    for number, move in enumerate(chance.choices(moves, weights, k=chance.randint(3, 20))):
        columns = (chance.choice([0, 1, 1]),)
        if move == "scan":
            past.put(PUMP, [float(number)], columns=columns, quality=chance.choice([GOOD, GOOD, UNCERTAIN]))
        elif move == "lost":
            past.put(PUMP, [None, None], quality=BAD | COMM_LOST)
        elif move == "event":
            source_ns = past.clock.wall_ns() - chance.randrange(40) * SECOND_NS
            past.put(PUMP, [float(number)], columns=columns, source_ns=source_ns)
        elif move == "restart":
            past.restart(chance.choice([0, 2, 9]) * SECOND_NS)
        elif move == "slow boot":
            past.restart(chance.choice([-5, -20]) * SECOND_NS)
        elif move == "step back":
            past.bench.journal.maintain()
            past.set_clock(-chance.choice([5, 20]) * SECOND_NS)
        else:
            past.bench.journal.seal(N)
        past.wait(chance.choice([0 if move == "restart" else 1, 1, 6]) * SECOND_NS)
    past.bench.journal.commit()
    return past


@pytest.mark.parametrize("seed", range(60))
def test_every_range_matches_the_model(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", chance.choice([1, 1, 300, 1000]))
    past = record(chance)
    starts = range(past.runs[0][1] - 2 * SPAN_NS, past.clock.wall_ns(), SPAN_NS)
    model = {
        (point.name, start_ns): past.aggregate(point.name, start_ns, start_ns + SPAN_NS)
        for point in PUMP.points
        for start_ns in starts
    }
    for from_ns in starts:
        to_ns = from_ns + chance.choice([1, 2, 20]) * SPAN_NS
        rows = past.query(from_ns=from_ns, to_ns=to_ns, every_ns=SPAN_NS, limit=chance.choice([3, 100]))
        assert {
            (row.point.name, row.start_ns): (row.count, row.not_good, row.good_ns, row.mean)
            for row in rows
            if row.count or row.not_good or row.good_ns
        } == {
            key: (count, not_good, good_ns, pytest.approx(area / good_ns) if good_ns else None)
            for key, (count, not_good, good_ns, area) in model.items()
            if from_ns <= key[1] < to_ns and (count or not_good or good_ns)
        }, (from_ns, to_ns)


@pytest.mark.parametrize(
    ("move", "seed"),
    [
        *(("slow boot", seed) for seed in (*range(30), 260, 350, 3_100_128)),
        *(("step back", seed) for seed in (10_150, 10_218, 3_100_196, 3_100_233, 3_100_289)),
        *(("step back", seed) for seed in (4_000_056, 4_000_292, 4_000_426, 5_200_268)),
        ("step back", 6_300_181),
    ],
)
def test_a_good_span_has_one_period_although_the_clock_was_set_back(
    move: str, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    chance = random.Random(seed)
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", chance.choice([1, 1, 300, 1000]))
    past = record(chance, move)
    for from_ns in range(past.runs[0][1] - 5 * SPAN_NS, past.runs[0][1] + 10 * SPAN_NS, SPAN_NS):
        to_ns = from_ns + chance.choice([1, 1, 20]) * SPAN_NS
        for row in past.query(from_ns=from_ns, to_ns=to_ns, every_ns=SPAN_NS):
            if span_quality((), row) == "good":
                span = row.point.name, row.start_ns, row.end_ns
                _, _, good_ns, area = past.aggregate(*span)
                if good_ns > SPAN_NS:  # a run that has shown this time overrules another one's old event
                    _, _, good_ns, area = past.aggregate(*span, only_while_running=True)
                assert (row.good_ns, good_ns, row.mean) == (SPAN_NS, SPAN_NS, pytest.approx(area / SPAN_NS))


@seeds(30, of=1000)
def test_no_span_is_good_whose_time_the_clock_has_shown_twice(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    chance = random.Random(seed)
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", chance.choice([1, 1, 300, 1000]))
    past = record(chance, "step back")
    past.restart(0)  # the next record reveals a step
    for from_ns in range(past.runs[0][1] - 5 * SPAN_NS, past.runs[0][1] + 10 * SPAN_NS, SPAN_NS):
        to_ns = from_ns + SPAN_NS
        is_repeated = any(
            max(one[0], other[0], from_ns) < min(one[1], other[1], to_ns)
            for one, other in combinations(past.shown, 2)
        )
        rows = past.query(from_ns=from_ns, to_ns=to_ns, every_ns=SPAN_NS) if is_repeated else []
        assert "good" not in [span_quality((), row) for row in rows], from_ns
