"""`Snapshot.current_at` returns the latest values, whichever batches have not been merged yet."""

import random

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import item_at

WIDTH = 30


def test_requested_columns_are_current():
    points = [Point(device="d", tag=f"t{n}", type=ValueType.INT) for n in range(WIDTH)]
    layout = Layout(device="d", scan="", points=points)
    snapshot, rng, expected = Snapshot(layout), random.Random(1), {}
    for step in range(2000):
        columns = tuple(rng.choices(range(WIDTH), k=2)) if step % 25 else None
        changed, quality = columns or range(WIDTH), rng.choice([q.GOOD, q.UNCERTAIN])
        batch = Batch(
            layout=layout, columns=columns, values=(step,) * len(changed), quality=quality,
            received_ns=1, monotonic_ns=1,
        )  # fmt: skip
        snapshot.update(batch, step)
        expected.update(dict.fromkeys(changed, (step, quality)))
        for column in rng.sample(range(WIDTH), rng.randrange(3)):
            values, qualities = snapshot.current_at([column])
            assert (values[column], item_at(qualities, column)) == expected[column]
