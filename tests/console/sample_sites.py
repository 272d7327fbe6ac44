"""The status of a site with any number of links, for the tests and the benchmark of the Overview."""

from typing import Any

import msgspec

from gateway.pipeline.views.source import DeviceStatus, LinkStatus, ServerStatus, UplinkStatus
from tests.console.status_samples import STATUS, component

DRIVERS = ("modbus", "opcua", "modbus", "s7", "bacnet", "modbus", "iec104")


def site_status(links: int, *, down: int = 0, degraded: int = 0, backlog: int = 0) -> dict[str, Any]:
    """The last links are down, and those before them degraded. With a backlog, the uplink is down."""
    states = ["ok"] * (links - down - degraded) + ["degraded"] * degraded + ["down"] * down
    components = [
        component("link", f"line-{n}", state, reason="" if state == "ok" else "connection refused")
        for n, state in enumerate(states)
    ]
    components.append(component("uplink", "cloud", "down" if backlog else "ok"))
    uplink = UplinkStatus(
        name="cloud",
        kind="mqtt",
        peer="broker.example:8883",
        state="down" if backlog else "up",
        reason="no route to host" if backlog else "",
        backlog=backlog,
        backlog_age_s=backlog / 10,
        messages_per_s=0 if backlog else 2.0 * links,
    )
    server = ServerStatus(name="scada", driver="opcua", address="0.0.0.0:4840", state="up", connections=1)
    causes = [
        {"kind": item["kind"], "name": item["name"], "text": f"{item['kind']} {item['name']} is down"}
        for item in components
        if item["state"] == "down"
    ]
    attention = {"verdict": "fault" if causes else "ok", "causes": causes}
    return STATUS | msgspec.to_builtins(
        {
            "links": [_link(number, state) for number, state in enumerate(states)],
            "uplinks": [uplink],
            "servers": [server],
            "components": components,
            "points_per_s": 20 * (links - down),
            "attention": attention | {"total_tags": 20 * links, "faulty_tags": 20 * down + 10 * degraded},
        }
    )


def _link(number: int, health: str) -> LinkStatus:
    is_down = health == "down"
    return LinkStatus(
        name=f"line-{number}",
        driver=DRIVERS[number % len(DRIVERS)],
        peer=f"plc-{number}.example:502",
        state="down" if is_down else "up",
        reason="connection refused" if is_down else "",
        requests_per_s=0 if is_down else 2,
        points_per_s=0 if is_down else 20,
        devices=(
            DeviceStatus(name=f"drive-{number}", state="demoted" if is_down else "ok"),
            DeviceStatus(name=f"meter-{number}", state="ok" if health == "ok" else "demoted"),
        ),
    )
