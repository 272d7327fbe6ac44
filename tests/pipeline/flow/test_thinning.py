"""A part of a backlog: evenly, with what matters, and told what is missing."""

from __future__ import annotations

from gateway.core.batch import Batch, Kind
from gateway.core.quality import BAD
from gateway.pipeline.flow.thinning import Thinning
from tests.pipeline.flow.hub_rig import layout


def test_one_of_several_goes_and_says_how_many_are_missing():
    where, thinning = layout(count=2), Thinning(4)
    batches = [Batch(layout=where, values=(n, n), received_ns=n) for n in range(13)]
    kept = [batch for batch in batches if thinning.keeps(batch)]
    assert [batch.values[0] for batch in kept] == [0, 4, 8, 12]
    assert [batch.missing for batch in kept] == [0, (3, 3), (3, 3), (3, 3)]


def test_missing_values_are_counted_by_tag():
    where, thinning = layout(count=2), Thinning(3)
    sent = [(0, 1), (0,), (0,), (0, 1), (1,), (0, 1)]
    batches = [Batch(layout=where, values=columns, columns=columns, received_ns=0) for columns in sent]
    assert [thinning.keeps(batch) for batch in batches] == [True, False, False, True, False, False]
    assert batches[3].missing == (2, 0)


def test_events_and_changes_of_quality_always_go():
    where, thinning = layout(count=1), Thinning(1_000)
    assert thinning.keeps(Batch(layout=where, values=(1,), received_ns=0))
    assert not thinning.keeps(Batch(layout=where, values=(1,), received_ns=0))
    assert thinning.keeps(Batch(layout=where, values=(1,), received_ns=0, kind=Kind.EVENT))
    assert thinning.keeps(Batch(layout=where, values=(None,), received_ns=0, quality=BAD))
    assert not thinning.keeps(Batch(layout=where, values=(None,), received_ns=0, quality=BAD))
    assert thinning.keeps(Batch(layout=where, values=(2,), received_ns=0))
