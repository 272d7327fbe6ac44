"""The tags that an inhibit holds for, because they write to a part of the same output."""

import json

import pytest

from gateway.config.load import load
from gateway.config.resolve.field_points import FieldPoints
from gateway.pipeline.plan.kinds import kinds


@pytest.mark.parametrize(
    ("driver", "inhibited", "overlapping", "separate"),
    [
        (
            "s7",
            "DB1.DBD4 dint",
            ["DB1.DBW6 int", "DB1.DBW3 int", "DB1.DBX7.7"],
            ["DB1.DBW2 int", "DB1.DBX8.0", "DB2.DBD4 dint"],
        ),
        ("s7", "M5.1", ["MW4 int", "MB5"], ["M5.2", "Q5.1"]),
        (
            "logix",
            "Set[3] DINT",
            ["set DINT[4]", "Set[2] DINT[2]", "Set[3].1"],
            ["Set DINT[3]", "Set[4] DINT"],
        ),
        ("logix", "M[1].Word.2", ["M[1].Word DINT"], ["M[1].Word.3", "M[2].Word DINT", "M[1].Other DINT"]),
        ("opcua", "nsu=urn:a;s=Set", ["ns=2;s=Set"], ["nsu=urn:b;s=Set", "ns=2;s=Other", "s=Set"]),
        ("opcua", "ns=2;i=7", ["nsu=urn:a;i=7"], ["ns=3;i=7"]),
    ],
)
def test_overlapping_outputs(tmp_path, driver, inhibited, overlapping, separate):
    tags = {
        f"t{number}": dict(zip(("at", "type"), text.split(), strict=False), write={})
        for number, text in enumerate([inhibited, *overlapping, *separate])
    }
    peer = {"url": "opc.tcp://127.0.0.1:4840"} if driver == "opcua" else {"host": "127.0.0.1"}
    site = {"links": {"plc": {"driver": driver, **peer}}, "devices": {"d": {"link": "plc", "tags": tags}}}
    (tmp_path / "gateway.yaml").write_text(json.dumps({"version": 1, "gateway": {"name": "gw"}, **site}))
    points = FieldPoints(load(tmp_path, kinds()))
    assert set(points.writers(points.of("d/t0"))) == {f"d/t{n}" for n in range(1 + len(overlapping))}
