"""A site that reads a board running the C agent."""

from tests.drivers.rtos.commands import ALLOWED
from tests.support.peers import LOOPBACK

TAGS = {
    "temperature": {"at": "point:temperature", "unit": "°C"},
    "burner": {"at": "point:burner", "type": "bool"},
    "door": {"at": "point:door", "type": "bool"},
    "setpoint": {"at": "point:setpoint", "write": {"min": 0, "max": 95, "verify": "readback"}},
    "runs": {"at": "job:control.runs"},
    "heap": {"at": "heap:main.free"},
    "uptime": {"at": "board:uptime"},
}


def site(port, **link):
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0", **ALLOWED},
        "scan": {"normal": "100ms"},
        "links": {"board": {"driver": "rtos", "host": f"{LOOPBACK}:{port}", **link}},
        "devices": {"boiler": {"link": "board", "tags": TAGS}},
    }
