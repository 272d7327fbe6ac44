"""Compare the reported corners with those of the swinging-door package, which runs in a
separate environment.
"""

from __future__ import annotations

import itertools
import json
import math
import random
import subprocess

import pytest

from tests.pipeline.flow.series_rig import layout, reported_values
from tests.support.peers import require

pytestmark = pytest.mark.interop

BAND = 0.5
PROGRAM = """
import json, sys
from swinging_door import swinging_door
values, band = json.load(sys.stdin)
json.dump(list(swinging_door(enumerate(values), band)), sys.stdout)
"""


def worst_error(sent, values):
    return max(
        abs(first + (last - first) * (at - start) / (end - start) - values[at])
        for (start, first), (end, last) in itertools.pairwise(sent)
        for at in range(math.ceil(start), math.floor(end) + 1)
    )


def test_corner_count_is_close_to_the_classic_swinging_door_at_equal_error():
    """The package interpolates points and exceeds its band, so its actual error is used as the gateway's
    deadband.
    """
    dice = random.Random(1)
    values = [50 * math.sin(second / 100) + dice.gauss(0, 0.1) for second in range(5000)]
    program = [require("swinging-door"), "-c", PROGRAM]
    done = subprocess.run(
        program, input=json.dumps([values, BAND]), capture_output=True, text=True, check=True
    )
    reference_corners = json.loads(done.stdout)
    band = worst_error(reference_corners, values)
    corners = [
        (at, value) for at, _tag, value in reported_values(layout(band), [(value,) for value in values])
    ]
    assert worst_error(corners, values) <= band + 1e-9
    # 127 and 114: the gateway sends only values that were actually read
    assert len(corners) <= 1.2 * len(reference_corners)
