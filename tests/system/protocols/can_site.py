"""A site on an inter-process CAN bus."""

from __future__ import annotations

from typing import Any


def site(channel: str, devices: dict[str, Any], *, broker: int | None = None, **link: Any) -> dict[str, Any]:
    """Return a configuration with one bus whose values are all published to the broker."""
    config: dict[str, Any] = {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"commit": "20ms"},
        "links": {
            "truck": {
                "driver": "can",
                "channel": channel,
                "interface": "slcan",
                "options": {"sleep_after_open": 0},
                **link,
            }
        },
        "devices": {name: {"link": "truck", **device} for name, device in devices.items()},
    }
    if broker is not None:
        config["uplinks"] = {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker}"}}
        config["publish"] = [{"uplink": "broker", "topic": "{device}/{tag}"}]
        rule = {"uplink": "broker", "match": "engine/*-wanted", "topic": "{device}/{tag}/set"}
        if any("-wanted" in tag for tag in devices.get("engine", {}).get("tags", ())):
            config["commands"] = [{**rule, "reply": "{device}/{tag}/ack"}]
    return config
