"""Tests of the demo plant's configuration, and of the checker that detects wrong and missing data."""

from __future__ import annotations

import functools
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.errors import GatewayError
from gateway.features.demo.changes import UserChanges
from gateway.features.demo.ports import copy_with_free_ports, demo_config
from gateway.features.demo.whole_plant import simulators
from gateway.features.demo.whole_plant.checker import Checker
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.plugins import has_part


@functools.cache
def plant() -> Site:
    return load(demo_config("plant"), kinds())


class Bench:
    """A checker with a virtual clock, and a fake gateway that publishes what the test specifies."""

    def __init__(self) -> None:
        self.now_ms = 1_000_000
        self.number = 0
        self.checker = Checker(plant(), self, step_ns=10**9)

    def wall_ns(self) -> int:
        return self.now_ms * 10**6

    def publish(self, name: str, value: object, **fields: object) -> None:
        self.number += 1
        payload = {
            "v": value,
            "q": "good",
            "t": self.now_ms,
            "received": self.now_ms,
            "e": 1,
            "n": self.number,
        }
        self.checker.on_message(f"plant/riverside/{name}", json.dumps(payload | fields).encode())

    def event(self, value: float, *, arrives: bool = True) -> None:
        self.now_ms += 1000
        self.checker.shows("water-tank/level", value, event_ns=self.wall_ns())
        if arrives:
            self.publish("water-tank/level", value)

    def outstanding(self) -> dict[str, int]:
        self.checker.close_at({1: self.number})
        return dict(self.checker.outstanding())


def test_the_plant_has_every_driver_and_each_has_a_simulator() -> None:
    site = plant()
    compile_site(site)
    ends = [*site.section(DocumentsSpec).sources.values(), *site.section(DocumentsSpec).destinations.values()]
    drivers = {endpoint.driver for endpoint in [*site.links.values(), *ends]}
    assert drivers == {*SHIPPED_DRIVERS, "hl7", "dicom", "fhir"} - {"memory", "python"}  # without a protocol
    assert all(has_part(kind, "site_simulator") for kind in drivers)
    assert Bench().checker.calculations.unknown == ["campus/water_use"]


def test_a_copy_has_other_ports_and_only_loopback(tmp_path) -> None:
    def addresses(folder) -> set[str]:
        text = "".join(path.read_text() for path in folder.rglob("*.yaml"))
        return set(re.findall(r"\d+\.\d+\.\d+\.\d+:\d+", text))

    copy_with_free_ports(demo_config("plant"), copy_to=tmp_path / "copy")
    before, after = addresses(demo_config("plant")), addresses(tmp_path / "copy")
    assert len(after) == len(before) > 10
    assert after != before
    assert {address.partition(":")[0] for address in after} == {"127.0.0.1"}


def test_missing_extras_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulators, "find_spec", lambda name: None if name in {"can", "snap7"} else name)
    with pytest.raises(GatewayError, match=r"not installed \(can, s7\): pip .*install"):
        simulators.require_extras()


@pytest.mark.parametrize(
    ("value", "later_ms", "fields", "is_right"),
    [
        (80.0, 0, {}, True),
        (80.1, 0, {}, False),  # one step of the register
        (80.0, 7000, {}, False),  # the device's value changed long ago
        (80.0, 0, {"q": "bad/comm-lost"}, False),
        (80.1, 0, {"q": "uncertain/out-of-range"}, False),
        ("80.0", 0, {}, False),
    ],
)
def test_published_value_must_match_the_device(value, later_ms, fields, is_right) -> None:
    bench = Bench()
    bench.checker.shows("boiler-1/flow_temp", 80.04, resolution=0.1)
    bench.now_ms += 500
    bench.checker.shows("boiler-1/flow_temp", 85.0, resolution=0.1)
    bench.now_ms += later_ms
    bench.publish("boiler-1/flow_temp", value, **fields)
    assert (bench.checker.values.right, bench.checker.values.wrong) == (is_right, not is_right)
    assert bool(bench.checker.errors) != is_right


@pytest.mark.parametrize(("scan_ms", "is_right"), [(9000, True), (22_000, False)])
def test_value_may_carry_the_time_of_the_first_response_of_its_scan(scan_ms, is_right) -> None:
    bench = Bench()
    bench.checker.shows("boiler-1/flow_temp", 80.0, resolution=0.1)
    bench.now_ms += scan_ms
    bench.checker.shows("boiler-1/flow_temp", 85.0, resolution=0.1)
    bench.publish("boiler-1/flow_temp", 85.0, t=bench.now_ms - scan_ms)
    assert (bench.checker.values.right, bench.checker.values.wrong) == (is_right, not is_right)


def test_skipped_event_is_missing_unless_the_link_was_down() -> None:
    bench = Bench()
    bench.event(3.1)
    bench.event(3.2, arrives=False)
    bench.publish("water-tank/level", None, q="bad/comm-lost")
    bench.event(3.3)
    assert bench.checker.values.missing == 0
    bench.event(3.4, arrives=False)
    bench.event(3.5)
    assert bench.checker.values.missing == 1


def test_skipped_number_is_missing_and_duplicate_is_not_counted() -> None:
    bench = Bench()
    bench.event(3.1)
    bench.publish("water-tank/level", 3.1, n=1)
    assert (bench.checker.values.right, bench.checker.values.repeated) == (1, 1)
    assert bench.outstanding()["broker: numbered records did not arrive"] == 1


def test_tag_that_is_stale_at_the_broker_is_missing() -> None:
    bench, problem = Bench(), "water-tank/level: its current value did not arrive"
    bench.event(3.1)
    assert problem not in bench.outstanding()
    bench.event(3.2, arrives=False)
    bench.now_ms += 7000
    assert problem in bench.outstanding()


@pytest.mark.parametrize(
    ("name", "right", "wrong"),
    [("campus/power_mean", 1075.0, 1050.0), ("campus/power_peak", 1100.0, 1000.0)],
)
def test_sums_and_windows_are_recomputed(name: str, right: float, wrong: float) -> None:
    bench = Bench()
    began_ms = bench.now_ms
    bench.checker.shows("transformer-1/power", 400.0)
    for power, held_ms in ((600.0, 2500), (700.0, 7500)):
        bench.checker.shows("transformer-2/power", power)
        bench.publish("campus/power", 400.0 + power)
        bench.now_ms += held_ms
    bench.publish(name, right, t=began_ms)
    assert (bench.checker.values.right, bench.checker.errors) == (3, [])
    bench.publish(name, wrong, t=began_ms)
    bench.publish("campus/power", 1101.0)
    assert bench.checker.values.wrong == 2


def test_late_value_may_count_from_its_source_time() -> None:
    bench = Bench()
    began_ms = bench.now_ms
    bench.checker.calculations.record("campus/power", 1000.0, at_ms=began_ms - 10, received_ms=began_ms - 10)
    bench.checker.calculations.record(
        "campus/power", 1100.0, at_ms=began_ms + 4000, received_ms=began_ms + 6000
    )
    for mean in (1060.0, 1040.0, 1030.0):
        bench.publish("campus/power_mean", mean, t=began_ms)
    assert (bench.checker.values.right, bench.checker.values.wrong) == (2, 1)


def test_a_late_result_does_not_count_its_time_twice() -> None:
    bench = Bench()
    began_ms = bench.now_ms
    steps = (1000.0, -10, -10), (1100.0, 4000, 4000), (900.0, 1000, 4000), (1100.0, 4000, 4000)
    for value, at_ms, received_ms in steps:
        bench.checker.calculations.record(
            "campus/power", value, at_ms=began_ms + at_ms, received_ms=began_ms + received_ms
        )
    for mean in (1060.0, 1070.0):
        bench.publish("campus/power_mean", mean, t=began_ms)
    assert (bench.checker.values.right, bench.checker.values.wrong) == (1, 1)


def test_a_bridge_must_write_values_of_its_source() -> None:
    checker = Bench().checker
    checker.shows("boiler-1/flow_temp", 80.04, resolution=0.1)
    for value in (60.0, 80.0, 81.0):  # the target's initial value, the correct value, and a wrong one
        checker.shows("steriliser/supply_temp", value)
    assert (checker.bridged.right, checker.bridged.wrong) == (1, 1)


@pytest.mark.parametrize(("value", "limit", "wrong"), [(89.0, 88, 0), (90.0, 88, 1), (89.0, 95, 1)])
def test_an_alarm_needs_a_value_of_the_device_beyond_its_limit(value, limit, wrong) -> None:
    checker, time = Bench().checker, "1970-01-01T00:16:40.000Z"
    checker.shows("boiler-1/flow_temp", 89.0)
    payload = {"name": "a", "device": "boiler-1", "tag": "flow_temp", "condition": "high", "sequence": 1}
    payload |= {"value": value, "limit": limit, "since": time, "changed": time, "active": True}
    checker.on_message("alarms/riverside/boiler-1", json.dumps(payload).encode())
    assert (checker.alarms.right, checker.alarms.wrong) == (1 - wrong, wrong)


def test_documents_must_reach_each_destination_of_their_routes_unchanged() -> None:
    bench = Bench()
    checker = bench.checker
    checker.sent("ct", "1.2.3", "pixels")
    checker.sent("monitors", "pulse", "72")
    checker.arrived("pacs", "1.2.3", "pixels")
    checker.arrived("pacs", "1.2.3", "pixels")
    checker.arrived("records", "pulse", "73")
    checker.arrived("pacs", "pulse", "72")
    assert (checker.items.right, checker.items.repeated, checker.items.wrong) == (1, 1, 2)
    assert bench.outstanding()["records: document items did not arrive"] == 1
    checker.finish()
    assert checker.items.missing == 1


@pytest.mark.parametrize("name", ["config/areas/water.yaml", "config/new.yaml", "state/interventions"])
def test_nothing_is_wrong_or_missing_after_a_change_by_the_user(name, tmp_path) -> None:
    copy_with_free_ports(demo_config("plant"), copy_to=tmp_path / "config")
    os.utime(tmp_path / "config/areas/water.yaml", (0, 0))
    (tmp_path / "state").mkdir()
    bench, changes = Bench(), UserChanges(tmp_path / "config", tmp_path / "state")
    bench.checker = checker = Checker(plant(), bench, step_ns=10**9, is_changed=changes.exist)
    bench.publish("boiler-1/flow_temp", 1.0)
    (tmp_path / name).touch()
    bench.publish("boiler-1/flow_temp", 2.0)
    bench.publish("added/tag", 3.0)
    bench.publish("boiler-1/flow_temp", 4.0, q=192)
    checker.finish()
    assert (checker.values.wrong, checker.values.unchecked, checker.values.missing) == (1, 3, 0)
    assert len(checker.errors) == 1


def test_run_script_finds_the_installed_extras() -> None:
    """If this check fails, `script/run` calls pip at every start."""
    script = (Path(__file__).parents[3] / "script/run").read_text()
    [check] = re.findall(r"^has_extras='(.+)'$", script, re.MULTILINE)
    result = subprocess.run([sys.executable, "-P", "-c", check], capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
