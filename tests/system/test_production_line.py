"""Two stations make parts with recipes and handshakes, across program downloads and a kill.

The controllers are node-opcua and Snap7, and the test runs their programs. Nobody announces the downloads.
The result is judged at the far ends: the controllers' whole memory, and the rows in PostgreSQL.
"""

from __future__ import annotations

import http.client
import json

import pytest

from gateway.features.demo.ports import free_port
from tests.support.line_peer import line_peer
from tests.support.peers import require
from tests.support.postgres import postgres
from tests.support.timeouts import scaled_timeout
from tests.system.line_stations import Oven, Press, finish_part, imported_press, speed_of
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]
TOKEN = "3f1c" * 8


def send_recipe(gateway, station, part):
    values = [{"tag": "speed", "v": speed_of(part)}, {"tag": "order", "v": part}]
    header = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    link = http.client.HTTPConnection(*gateway.http, timeout=scaled_timeout(20))
    try:
        link.request("POST", "/v1/commands", json.dumps({"device": station.name, "values": values}), header)
        return json.load(link.getresponse())["outcome"]
    finally:
        link.close()


def make_part(gateway, stations, part, *, meanwhile=lambda: None):
    for station in stations:
        until(lambda at=station: send_recipe(gateway, at, part) == "sent", f"the recipe of {station.name}")
        finish_part(station, part)
    meanwhile()
    for station in stations:
        until(lambda at=station: at.read()["Ack"] == part, f"{station.name} is released after part {part}")


@pytest.mark.parametrize("parts", [12, pytest.param(100, marks=pytest.mark.long)])
def test_every_part_is_recorded_and_no_other_variable_changes(tmp_path, make_gateway, parts):
    ports, script = (free_port(), free_port()), f"{require('node-opcua')}/station.js"
    with (
        line_peer(Press, ["node", str(script), str(ports[0]), str(tmp_path / "pki")]) as press,
        line_peer(
            Oven, [require("snap7"), str(ROOT / "tests/drivers/s7/snap7_server.py"), str(ports[1])]
        ) as oven,
        postgres() as server,
    ):
        stations, database = (press, oven), server.create_database()
        database.execute("CREATE TABLE parts (device text, serial int, usedspeed int)", as_owner=True)
        oven.send_request("mode 8")
        oven.write("Temperature", 60)
        oven.write("Version", 4711)
        press.read()
        link, device = imported_press(f"opc.tcp://127.0.0.1:{ports[0]}", tmp_path / "import")
        config = {
            "version": 1,
            "gateway": {"name": "line"},
            "http": {"listen": "127.0.0.1:0", "commands": {"mes": {"token_file": "mes.token"}}},
            "scan": {"normal": "50ms"},
            "links": {"press": link, "oven": {"driver": "s7", "host": f"127.0.0.1:{ports[1]}"}},
            "devices": {"press": device, "oven": oven.device()},
            "records": [
                {
                    "name": f"{name}-parts",
                    "trigger": f"{name}/count",
                    "on": "change",
                    "acknowledge": f"{name}/ack",
                }
                | {"match": [f"{name}/serial", f"{name}/usedspeed"]}
                for name in ("press", "oven")
            ],
            "uplinks": {"db": database.uplink(tmp_path)},
            "publish": [{"match": "*-parts/*", "uplink": "db", "table": "parts"}],
        }
        gateway = make_gateway(config)
        (gateway.config_dir / "mes.token").write_text(TOKEN)
        (gateway.config_dir / "mes.token").chmod(0o600)
        gateway.start()

        def kill_and_start():
            gateway.kill()
            gateway.start()

        for part in range(1, parts + 1):
            if part == parts // 3:
                press.download()
                oven.download()
                before = oven.read()
                assert (send_recipe(gateway, oven, part), oven.read()) == ("rejected", before)
                config["devices"]["oven"] = oven.device()
                gateway.configure(config)
                assert "configuration applied" in gateway.reload()
            make_part(
                gateway, stations, part, **({"meanwhile": kill_and_start} if part == parts // 2 else {})
            )

        expected = {(f"{at.name}-parts", n, speed_of(n)) for at in stations for n in range(1, parts + 1)}
        until(lambda: set(database.query("SELECT * FROM parts")) >= expected, "all parts in the database")
        rows = database.query("SELECT * FROM parts WHERE serial IS NOT NULL")
        assert set(rows) == expected
        assert len(rows) <= len(expected) + len(stations)  # the kill may repeat one part of each
        last = dict.fromkeys(("Order", "Count", "Ack", "Serial"), parts)
        last |= {"Speed": speed_of(parts), "UsedSpeed": speed_of(parts), "Temperature": 60, "Pressure": 61}
        assert (press.read(), oven.read()) == (last, last | {"Version": 4712})
