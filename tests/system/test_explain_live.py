"""`gateway explain` on a running gateway: current registers, sent messages and the steps of a write."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pytest
from click.testing import CliRunner

from gateway.aio.clock import SystemClock
from gateway.cli.main import cli
from tests.support.dead_port import dead_port
from tests.system.life_rig import site
from tests.system.plant import CountingUnits, register_value
from tests.system.process import Gateway
from tests.system.waiting import until


@pytest.mark.kills
def test_explain_traces_a_value_and_a_command_in_a_running_gateway(
    make_gateway: Callable[..., Gateway], plant: CountingUnits
) -> None:
    plant.setpoints[1, 100] = 0x0101
    config = site({"d1": plant}, dead_port())
    config["devices"]["d1"] |= {"bit_write": "rmw"}
    config["devices"]["d1"]["tags"] |= {
        "lamp": {"at": "hr:100", "bit": 3, "scan": "fast", "write": {}},
        "double": {"expr": "r2 * 2"},
    }
    config["publish"].append(
        {"uplink": "broker", "topic": "each/{device}/{tag}", "report": {"heartbeat": "1h"}}
    )
    gateway = make_gateway(config)
    gateway.start()
    until(lambda: gateway.points()["d1/lamp"]["quality"] == "good", "values")
    plant.is_frozen = True
    expected = register_value(1, plant.counts[1], 2)
    until(lambda: gateway.points()["d1/r2"]["value"] == expected, "the frozen value")

    def explain(**params: str) -> Any:
        return gateway.get(f"/v1/explain?{urlencode(params)}").json

    explanation = explain(tag="d1/r2")
    assert [(step["name"], step.get("value")) for step in explanation["steps"]] == [
        ("register", f"{expected >> 8:02X} {expected & 0xFF:02X}"), ("raw", expected), ("quality", "good"),
    ]  # fmt: skip
    assert (explanation["value"], explanation["source"]) == (expected, "live")
    device_message, tag_message = explanation["messages"]
    assert json.loads(device_message["payload"])["v"] == {"r2": expected}
    assert device_message["report"] == "each time it is read"
    assert (tag_message["topic"], json.loads(tag_message["payload"])["v"]) == ("each/d1/r2", expected)
    assert tag_message["report"].startswith("waiting, because broker is not connected")
    origin = "gateway" if SystemClock().is_synchronised() else "gateway-unsynchronised"
    assert json.loads(tag_message["payload"])["ts"] == origin

    double = explain(tag="d1/double")
    assert double["steps"][0] == {"name": "tag", "how": "d1/r2", "value": expected}
    assert double["value"] == 2 * expected

    by_hand = ["substitute", "d1/r3", "5", "--why", "sensor is out", "--state", str(gateway.state)]
    assert CliRunner().invoke(cli, by_hand).exit_code == 0
    substituted = explain(tag="d1/r3")
    assert (substituted["value"], substituted["quality"]) == (5, "uncertain/substituted")
    assert substituted["steps"][1]["value"] == register_value(1, plant.counts[1], 3), (
        "the device's value is also shown"
    )
    assert "sensor is out" in next(
        step["how"] for step in substituted["steps"] if step["name"] == "substituted"
    )

    written = len(plant.writes)
    command = explain(tag="d1/lamp", write="true")
    assert command["steps"][-1]["value"] == "06 00 64 01 09", "the other bits are kept as they are"
    assert len(plant.writes) == written

    rejected = gateway.get("/v1/explain?tag=d1/nothing")
    assert rejected.code == 400
    assert "found no tag 'd1/nothing'" in rejected.json["error"]
    assert gateway.get("/v1/explain?tig=1").code == 400

    host, port = gateway.http
    url = f"http://{host}:{port}"
    result = CliRunner().invoke(cli, ["explain", "d1/r2", "--url", url])
    assert f"d1/r2  {expected}  good  live, read" in result.output
    failed = CliRunner().invoke(cli, ["explain", "d1/nothing", "--url", url])
    assert str(failed.exception).startswith("found no tag 'd1/nothing'")

    plant.stop()
    until(lambda: gateway.points()["d1/r2"]["quality"] == "bad/comm-lost", "the loss to show")
    lost = explain(tag="d1/r2")
    assert (lost.get("value"), lost["quality"]) == (None, "bad/comm-lost")
    assert lost["steps"][0]["how"] == "the last read failed"
    assert gateway.stop()[0] == 0
