"""The check of the row `100k floats` accepts the plant's scans, and nothing else."""

import json
import struct

from bench.harness.float_plant import FLOATS, TAGS
from bench.harness.formula import compute_position
from bench.pipeline.floats import NAMES, count_wrong


def scan(number, *, unit=7, key="v", **changed):
    values = struct.unpack_from(f">{TAGS}f", FLOATS, 4 * compute_position(number, unit=unit))
    return f"bench/dev{unit:03d}", json.dumps({key: dict(zip(NAMES, values, strict=True)) | changed}).encode()


def test_consecutive_scans_of_both_programs_are_right():
    assert count_wrong([scan(3), scan(9, unit=8, key="fields"), scan(4), scan(10, unit=8, key="fields")]) == 0


def test_wrong_values_and_scans_are_counted():
    for changed in ({"f999": 99.0}, {"f000": None}, {"other": 1.0}):
        assert count_wrong([scan(3, **changed)]) == 1
    for number in (2, 3, 5):
        assert count_wrong([scan(3), scan(number)]) == 1
