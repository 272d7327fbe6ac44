"""`gateway explain` at a running gateway: the registers it has now, what was sent, what a write needs."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pytest
from click.testing import CliRunner

from gateway.aio.clock import SystemClock
from gateway.cli.main import cli
from tests.dead_port import dead_port
from tests.system.life_rig import site
from tests.system.plant import Plant, derived
from tests.system.process import Gateway
from tests.system.waiting import until


@pytest.mark.kills
def test_a_value_and_a_command_are_followed_in_the_running_gateway(
    make_gateway: Callable[..., Gateway], plant: Plant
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
    shown = derived(1, plant.counts[1], 2)
    until(lambda: gateway.points()["d1/r2"]["value"] == shown, "the frozen value")

    def explain(**asked: str) -> Any:
        return gateway.get(f"/v1/explain?{urlencode(asked)}").json

    found = explain(tag="d1/r2")
    assert [(step["name"], step.get("value")) for step in found["steps"]] == [
        ("register", f"{shown >> 8:02X} {shown & 0xFF:02X}"), ("raw", shown), ("quality", "good"),
    ]  # fmt: skip
    assert (found["value"], found["source"]) == (shown, "live")
    whole, own = found["messages"]
    assert json.loads(whole["payload"])["v"] == {"r2": shown}
    assert whole["report"] == "each time it is read"
    assert (own["topic"], json.loads(own["payload"])["v"]) == ("each/d1/r2", shown)
    assert own["report"].startswith("sent ")
    origin = "gateway" if SystemClock().is_synchronised() else "gateway-unsynchronised"
    assert json.loads(own["payload"])["ts"] == origin

    double = explain(tag="d1/double")
    assert double["steps"][0] == {"name": "tag", "how": "d1/r2", "value": shown}
    assert double["value"] == 2 * shown

    by_hand = ["substitute", "d1/r3", "5", "--why", "sensor is out", "--state", str(gateway.state)]
    assert CliRunner().invoke(cli, by_hand).exit_code == 0
    held = explain(tag="d1/r3")
    assert (held["value"], held["quality"]) == (5, "uncertain/substituted")
    assert held["steps"][1]["value"] == derived(1, plant.counts[1], 3), "what the device says is shown too"
    assert "sensor is out" in next(one["how"] for one in held["steps"] if one["name"] == "substituted")

    written = len(plant.writes)
    command = explain(tag="d1/lamp", write="true")
    assert command["steps"][-1]["value"] == "06 00 64 01 09", "the other bits are kept as they are"
    assert len(plant.writes) == written

    refused = gateway.get("/v1/explain?tag=d1/nothing")
    assert refused.code == 400
    assert "found no tag 'd1/nothing'" in refused.json["error"]
    assert gateway.get("/v1/explain?tig=1").code == 400

    host, port = gateway.http
    url = f"http://{host}:{port}"
    said = CliRunner().invoke(cli, ["explain", "d1/r2", "--url", url])
    assert f"d1/r2  {shown}  good  live, read" in said.output
    wrong = CliRunner().invoke(cli, ["explain", "d1/nothing", "--url", url])
    assert str(wrong.exception).startswith("found no tag 'd1/nothing'")

    plant.stop()
    until(lambda: gateway.points()["d1/r2"]["quality"] == "bad/comm-lost", "the loss to show")
    lost = explain(tag="d1/r2")
    assert (lost.get("value"), lost["quality"]) == (None, "bad/comm-lost")
    assert lost["steps"][0]["how"] == "nothing could be read the last time"
    assert gateway.stop()[0] == 0
