"""Corners beside those of the package swinging-door, which runs in an environment of its own."""

from __future__ import annotations

import itertools
import json
import math
import random
import subprocess

import pytest

from tests.peers import require
from tests.pipeline.flow.series_rig import layout, reported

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
        abs(first + (last - first) * (at - begin) / (end - begin) - values[at])
        for (begin, first), (end, last) in itertools.pairwise(sent)
        for at in range(math.ceil(begin), math.floor(end) + 1)
    )


def test_the_same_error_takes_about_as_many_corners_as_with_the_classic_door():
    """That one makes up points between two values and leaves its band, so ours gets the error that it had."""
    dice = random.Random(1)
    values = [50 * math.sin(second / 100) + dice.gauss(0, 0.1) for second in range(5000)]
    program = [require("swinging-door"), "-c", PROGRAM]
    done = subprocess.run(
        program, input=json.dumps([values, BAND]), capture_output=True, text=True, check=True
    )
    theirs = json.loads(done.stdout)
    band = worst_error(theirs, values)
    ours = [(at, value) for at, _tag, value in reported(layout(band), [(value,) for value in values])]
    assert worst_error(ours, values) <= band + 1e-9
    assert len(ours) <= 1.2 * len(theirs)  # 127 and 114: ours sends only values that were read
