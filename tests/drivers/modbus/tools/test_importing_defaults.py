"""If a file omits a setting, importers use the other program's default and report the guess."""

import json

import pytest

from drivers.modbus.tools.importing import thingsboard
from drivers.modbus.tools.importing.table.importer import read
from tests.drivers.modbus.driver_rig import tags_in


def import_slave(orders, *tags):
    series = [{"tag": f"t{n}", "functionCode": 3, "address": 4 * n, **tag} for n, tag in enumerate(tags)]
    slave = {"host": "h", "unitId": 1, "timeseries": series, **orders}
    return thingsboard.read(json.dumps({"master": {"slaves": [slave]}}).encode(), "x.json")


@pytest.mark.parametrize(
    ("orders", "order", "guesses"),
    [
        ({}, "DCBA", {"byte order": 2}),
        ({"wordOrder": "BIG"}, "BADC", {"byte order": 2}),
        ({"byteOrder": "BIG"}, "CDAB", {"byte order": 1}),
        ({"byteOrder": "BIG", "wordOrder": "BIG"}, None, {}),
    ],
)
def test_thingsboard_orders_default_to_little(orders, order, guesses):
    draft = import_slave(orders, {"type": "16int"}, {"type": "32float"})
    assert tags_in(draft)["t1"].get("order") == order
    assert draft.guesses == guesses


def test_thingsboard_bytes_bits_and_dividers():
    draft = import_slave({}, {"type": "8uint", "divider": 10, "multiplier": 2}, {"type": "bits", "bit": 3})
    assert tags_in(draft)["t0"] == {"at": "hr:0", "type": "uint8", "byte": "high", "scale": 0.1}
    assert draft.guesses == {"address": 1}


@pytest.mark.parametrize("kind", ["byte", "char", "SINT", "uint8"])
def test_byte_position_in_a_register_is_reported_as_a_guess(kind):
    assert read(f"Name,Address,Type\na,hr:0,{kind}\nb,hr:1,int16\n".encode(), "x.csv").guesses == {"byte": 1}
