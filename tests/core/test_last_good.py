"""A snapshot knows the last good value of each point, whatever batches it has received."""

import random

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST, DATED_LATER, GOOD, UNCERTAIN, is_good
from gateway.core.snapshot import Snapshot

LAYOUT = Layout(
    device="d", scan="s", points=[Point(device="d", tag=tag, type=ValueType.INT) for tag in "abcd"]
)
QUALITIES = (GOOD, GOOD, DATED_LATER, UNCERTAIN, BAD | COMM_LOST, BAD | COMM_LOST)


def test_last_good_values_match_a_model():
    for seed in range(200):
        rng, snapshot, model = random.Random(seed), Snapshot(LAYOUT), [None] * 4
        for now in range(1, 30):
            columns = rng.choice([None, tuple(rng.choices(range(4), k=rng.randint(1, 3)))])
            rows = columns or range(4)
            values = tuple(rng.randrange(10**6) for _ in rows)
            quality = rng.choice([rng.choice(QUALITIES), tuple(rng.choices(QUALITIES, k=len(rows)))])
            batch = Batch(layout=LAYOUT, values=values, quality=quality, columns=columns, received_ns=now)
            snapshot.update(batch, now)
            for row, column in enumerate(rows):
                if is_good(quality[row] if isinstance(quality, tuple) else quality):
                    model[column] = values[row], now
            if rng.random() < 0.3:  # a query merges the partial batches
                assert [snapshot.last_good(column) for column in range(4)] == model, seed
