"""The edge node, with its default settings, against the host of Eclipse Tahu."""

from __future__ import annotations

import subprocess
from contextlib import contextmanager

import pytest

from tests.support.peers import mosquitto, require
from tests.system.publishing.sparkplug_site import site
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(300)]


@contextmanager
def tahu(directory, port):
    """Run the host, and kill it at the end. Yield a function that returns its callbacks so far."""
    directory.mkdir()
    output = directory / "output"
    source = ROOT / "tests/uplink/sparkplug/tahu_peer/Host.java"
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        f"{require('tahu')}/*",
        source,
        f"tcp://127.0.0.1:{port}",
    ]

    def events():
        lines = output.read_text().split("\n")[:-1]
        return [line.split()[1:] for line in lines if line.startswith("> ")]

    with (
        output.open("wb") as log,
        subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as process,
    ):
        try:
            until(lambda: ["onDeviceBirthComplete"] in events(), "births at Tahu", within_s=120)
            yield events
        finally:
            process.kill()


def counts(events):
    return {int(event[2]) for event in events if event[1:2] == ["count"] and event[2].isdigit()}


def test_tahu_shows_a_device_after_each_recovery_and_gets_the_values_of_its_restart(
    tmp_path, plant, make_gateway
):
    with mosquitto(tmp_path) as broker:
        config = site(plant, broker.port)
        config["devices"] = {"d1": config["devices"]["d1"]}
        make_gateway(config).start()
        with tahu(tmp_path / "first", broker.port) as events:
            for _ in range(3):
                seen = len(events())
                plant.stop()
                until(lambda seen=seen: ["onDeviceDeathComplete"] in events()[seen:], "DDEATH", within_s=30)
                seen = len(events())
                plant.start()
                until(
                    lambda seen=seen: ["onDeviceDataComplete"] in events()[seen:], "data after the recovery"
                )
                assert ["onDeviceBirthComplete"] in events()[seen:]
                assert ["onNodeBirthComplete"] not in events()[seen:]
            before = max(counts(events()))
        until(lambda: plant.counts[1] > before + 40, "values that the host misses")
        missed = set(range(before + 1, plant.counts[1]))
        with tahu(tmp_path / "second", broker.port) as events:
            until(lambda: missed <= counts(events()), "the missed values")
            assert ["onDataMetric", "count", str(before + 20), "true"] in events()
