"""A small site and plant for starting and stopping a real gateway."""

from __future__ import annotations

from typing import Any

from tests.system.listeners import PahoListener
from tests.system.plant import ANSWERS_WITHIN, Plant, counting_tags
from tests.system.waiting import Background

STATUS = "gateway/gw/status"


def site(
    plants: dict[str, Plant], port: int, *, timeout: str = ANSWERS_WITHIN, **changes: Any
) -> dict[str, Any]:
    """One device on each link; every plant is a link."""
    config: dict[str, Any] = {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"commit": "20ms"},
        "links": {
            name: {"driver": "modbus", "host": f"127.0.0.1:{plant.port}", "timeout": timeout,
                   "reconnect": {"min": "50ms", "max": "200ms"}}
            for name, plant in plants.items()
        },
        "scan": {"fast": "20ms"},
        "devices": {name: {"link": name, "unit": 1, "tags": counting_tags("fast")} for name in plants},
        "uplinks": {"broker": uplink(port)},
        "publish": [{"uplink": "broker", "topic": "plant/{device}", "report": {"on": "scan"}}],
    }  # fmt: skip
    config.update(changes)
    return config


def uplink(port: int, **more: Any) -> dict[str, Any]:
    """The MQTT uplink of these tests."""
    return {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{port}", "connect_timeout": "2s",
            "backoff": {"min": "20ms", "max": "100ms"}, **more}  # fmt: skip


def new_plant(background: Background) -> Plant:
    """A plant of one unit that listens."""
    plant = Plant(background)
    plant.start()
    return plant


def counts_of(listener: PahoListener, *topics: str) -> list[int]:
    """The counter of every row heard on one topic after the other, each (epoch, seq) once, in order.

    What was sent without an answer comes again, on the topic that it has then.
    """
    found = {
        (one.json["e"], one.json["n"]): one.json["v"]
        for topic in topics
        for one in listener.on(topic)
        if "q" not in one.json
    }
    return [values["count"] for values in found.values()]
