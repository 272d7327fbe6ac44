"""A site with the example hwmon driver."""

from pathlib import Path

import pytest

from tests.support.dead_port import dead_port

SITE = """
version: 1
gateway: {name: gw1}
http: {listen: "127.0.0.1:0"}
links: {board: {driver: hwmon, sys: "%s"}}
uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1:%d"}}
devices:
  cabinet:
    link: board
    tags:
      cpu: {at: coretemp/temp1, unit: °C}
      fan: {at: nct6775/fan2, unit: 1/min}
      door: {at: 28-0316a2794bff, unit: °C}
      window: {at: 28-0316a2794b00, unit: °C}
      gone: {at: 28-000000000000}
      which: {at: nvme/temp1}
publish: [{uplink: broker, match: "*/*", topic: "cabinet/{tag}"}]
"""
FILES = {
    "class/hwmon/hwmon0/name": "coretemp\n",
    "class/hwmon/hwmon0/temp1_input": "45500\n",
    "class/hwmon/hwmon1/name": "nct6775\n",
    "class/hwmon/hwmon1/fan2_input": "1180\n",
    "class/hwmon/hwmon2/name": "nvme\n",
    "class/hwmon/hwmon3/name": "nvme\n",
    "bus/w1/devices/28-0316a2794bff/w1_slave": "72 01 4b 46 7f ff 0e 10 57 : crc=57 YES\n"
    "72 01 4b 46 7f ff 0e 10 57 t=-1250\n",
    "bus/w1/devices/28-0316a2794b00/w1_slave": "ff ff ff ff ff ff ff ff ff : crc=c9 NO\n"
    "ff ff ff ff ff ff ff ff ff t=85000\n",
}


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """Create a configuration and a fake sysfs tree with a few sensors."""
    for name, text in FILES.items():
        (tmp_path / "sys" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "sys" / name).write_text(text)
    (tmp_path / "gateway.yaml").write_text(SITE % (tmp_path / "sys", dead_port()))
    return tmp_path
