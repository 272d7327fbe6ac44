"""After the clock was set back, the `delta` of a span is right or not good."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from gateway.core.aggregates.time_functions import FunctionCall
from gateway.pipeline.views.history import span_quality
from tests.pipeline.journal.historian_model import FAN, HistoryModel
from tests.pipeline.journal.support import SECOND_NS as S
from tests.support.seeds import seeds

DELTA = (FunctionCall("delta"),)


@seeds(6, of=16)
def test_a_good_delta_is_the_rise_that_was_read_in_its_span(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.pipeline.journal.segment_index.CHUNK_BYTES", 300)
    dice, past, rises = Random(seed), HistoryModel(), Counter[int]()
    start_ns, scan_s = past.clock.wall_ns(), dice.choice([1, 1, 3, 13])
    steps = {dice.randrange(5, 40): dice.choice([-3, -8, -25, 25]) * S for _ in range(2)}
    for count in range(40 + 90 // scan_s):
        past.put(FAN, (1000.0 + count,))
        rises[(past.clock.wall_ns() - start_ns) // (10 * S)] += count > 0
        past.wait(scan_s * S)
        if count in steps and dice.random() < 0.3:
            past.restart(steps[count])
        else:
            past.clock.now_wall_ns += steps.get(count, 0)
    for limit in (1, 3, 1000):
        rows = past.query(
            from_ns=start_ns, to_ns=past.clock.wall_ns(), every_ns=10 * S, functions=DELTA, limit=limit
        )
        good = {
            (row.start_ns - start_ns) // (10 * S): row.consumption.amount
            for row in rows
            if span_quality(DELTA, row) == "good"
        }
        assert good == {index: rises[index] for index in good}
        assert span_quality(DELTA, rows[-2]) == "good"
