"""Ten minutes of lines that carry less than there is to send: none is dropped, and nothing goes twice."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.costs import link_costs
from gateway.pipeline.plan.data import data_of
from gateway.pipeline.plan.kinds import kinds
from tests.peers import mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.outage_site import site, uplink
from tests.system.plant import Plant, counting_tags
from tests.system.process import Gateway
from tests.system.slow_wire import SMALL_BYTES, SlowWire
from tests.system.waiting import Background, until

LINES = {"8 kbit/s": (1_000, SMALL_BYTES), "20 kbit/s": (2_500, SMALL_BYTES), "slow proxy": (1_000, 0)}
"""Bytes a second, and how much the near end takes at once."""


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.long
@pytest.mark.timeout(900)
def test_ten_minutes_of_slow_lines_without_a_drop_or_a_message_sent_twice(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant = Plant(background, units=4)
    plant.start()
    with mosquitto(tmp_path, "max_inflight_messages 0") as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wires = {
            name.replace(" ", "-").replace("/", "-"): SlowWire(
                background, broker.port, bytes_per_s=rate, buffer_bytes=size
            )
            for name, (rate, size) in LINES.items()
        }
        config: dict[str, Any] = {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": "127.0.0.1:0"},
            "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{plant.port}"}},
            "scan": {"fast": "200ms"},
            "devices": {
                f"d{unit}": {"link": "plc", "unit": unit, "tags": counting_tags("fast")}
                for unit in plant.counts
            },
            "uplinks": {
                name: {**uplink(wire.port), "client_id": name, "connect_timeout": "10s"}
                for name, wire in wires.items()
            },
            "publish": [
                {"uplink": name, "topic": f"plant/{name}/{{device}}", "report": {"on": "scan"}}
                for name in wires
            ],
        }
        gateway = make_gateway(config)
        gateway.start()
        for name in wires:
            gateway.await_connected(name)
        ends = time.monotonic() + 600
        until(lambda: time.monotonic() > ends, "the end of ten minutes", within_s=700)
        for name, wire in wires.items():
            said = gateway.uplink(name)
            heard = [one for one in listener.heard if one.topic.startswith(f"plant/{name}/")]
            numbers = {(one.topic, one.json["e"], one.json["n"]) for one in heard}
            size = sum(len(one.topic) + len(one.payload) for one in heard)
            print(f"{name}: {len(heard)} messages, {size / 600:.0f} bytes/s, {wire.accepted} connections")
            assert said["reconnects_total"] == 0, gateway.log
            assert wire.accepted == 1
            assert len(numbers) == len(heard), "something was sent twice"
            assert size > 0.75 * 600 * wire.bytes_per_s, "the line was not used"
        gateway.stop()


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.long
def test_alarms_do_not_wait_behind_what_a_fast_line_had_begun(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    """500 kB/s, and then only 15."""
    require("paho")
    plant = Plant(background, units=20)
    plant.start()
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "alarm/#", clean=True)
        background.at_end.append(listener.close)
        wire = SlowWire(background, broker.port, bytes_per_s=500_000, delay_s=0.025)
        config = site(plant, wire.port)
        config["scan"] = {"fast": "10ms", "seldom": "1s"}
        config["devices"]["bell"] = {
            "link": "plc",
            "unit": 1,
            "tags": {"count": {"at": "hr:1", "type": "uint16", "scan": "seldom", "priority": "alarm"}},
        }
        rest = {"match": "d*/*", "uplink": "broker", "report": {"on": "scan"}}
        config["publish"] = [{"match": "bell/*", "uplink": "broker", "topic": "alarm/{device}"}] + [
            rest | {"topic": f"copy-{copy}/{{device}}"} for copy in range(4)
        ]
        gateway = make_gateway(config)
        gateway.start()
        gateway.await_connected()
        began = time.monotonic()
        until(lambda: time.monotonic() > began + 8, "a window as large as the line allows")
        before, changed = len(listener.heard), time.time()
        wire.bytes_per_s = 15_000
        waits: list[float] = []

        def has_come() -> bool:
            read = [one.json["t"] / 1_000 for one in listener.heard[before + len(waits) :]]
            waits.extend(time.time() - at for at in read)
            return bool(read) and read[-1] > changed + 3

        until(has_come, "alarms from after the change")
        assert max(waits) < 8, waits
        gateway.stop()


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.long
def test_a_plan_says_what_a_line_takes(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    plant = Plant(background, units=4)
    plant.start()
    with mosquitto(tmp_path) as broker:
        config = site(plant, broker.port)
        config["scan"] = {"fast": "200ms"}
        config["uplinks"]["broker"] |= {"budget": {"month": "1GB"}, "status": False}
        gateway = make_gateway(config)
        compiled = compile_site(load(gateway.config_dir, kinds()))
        (planned,) = data_of(compiled, link_costs(compiled), share=1.0)
        gateway.start()
        gateway.await_connected()
        until(lambda: gateway.uplink()["acknowledged_total"] > 40, "some messages")
        first, began = gateway.uplink(), time.monotonic()
        until(lambda: gateway.uplink()["acknowledged_total"] > 340, "more messages", within_s=40)
        last, took_s = gateway.uplink(), time.monotonic() - began
        used = (last["budget"]["used_bytes"] - first["budget"]["used_bytes"]) / took_s
        assert used == pytest.approx(planned.bytes_per_s, rel=0.2)
        gateway.stop()
