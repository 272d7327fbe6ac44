"""End-to-end test of fleet.md with real processes: a repository, a fleet server, two gateways and the
console.
"""

from __future__ import annotations

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from gateway.features.demo.ports import free_port
from gateway.fleet.cli.status import request_server
from gateway.fleet.server.views import FleetView
from tests.console.browser import running_chromium
from tests.fleet.process_rig import Rig
from tests.support.peers import mosquitto
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.life_rig import site
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(600)]


@pytest.mark.long  # joins what test_earlier_releases, test_agent_with_server and test_fleet_pages show
def test_good_map_reaches_all_gateways_and_bad_map_only_the_first(tmp_path, make_gateway, plant):  # noqa: F811
    (tmp_path / "broker").mkdir()
    with mosquitto(tmp_path / "broker") as broker, ExitStack() as ending:
        chromium = ending.enter_context(running_chromium())
        rig, port = Rig(tmp_path, ending), free_port()
        rig.run("init", "repo")
        server = {"listen": f"127.0.0.1:{port}", "repository": str(tmp_path / "repo")}
        server_gateway = make_gateway(
            {
                "version": 1,
                "gateway": {"name": "keeper"},
                "http": {"listen": "127.0.0.1:0"},
                "fleet": {"server": server},
            },
            name="keeper",
        )
        server_gateway.start()
        _, log = rig.start("serve", at=server_gateway)
        until(lambda: "the fleet server listens" in log.read_text(), "the fleet server")
        page = rig.console(server_gateway, chromium)
        page.goto("system")
        page.click("a:text('Fleet')")

        def rollout(number, state):
            def has_state():
                with ThreadPoolExecutor(1) as pool:  # the browser's event loop runs in this thread
                    view = pool.submit(request_server, server_gateway.state, "status", FleetView).result()
                return (number, state) in [(entry.number, entry.state) for entry in view.rollouts]

            until(has_state, f"roll-out {number} is {state}", within_s=120)
            rollouts = json.loads(rig.run("status", "--json", at=server_gateway))["rollouts"]
            return next(entry for entry in rollouts if entry["number"] == number)

        gateways, configs = [], []
        for name in ("pump-1", "pump-2"):
            configs.append(site({"press": plant}, broker.port, scan={"fast": "200ms"}, fleet={"ask": "2s"}))
            configs[-1]["gateway"] = {"name": name}
            gateways.append(gateway := make_gateway(configs[-1], name=name))
            gateway.start()
            pairing, pairing_log = rig.start("pair", f"https://127.0.0.1:{port}", at=gateway)
            code = until(lambda: re.search(r"\b(\w{4}-)+\w{4}\b", pairing_log.read_text()), "a code")[0]  # noqa: B023
            if name == "pump-1":
                rig.run("admit", code, "--group=plants", at=server_gateway)
            else:
                page.click("text=Admit gateway")
                page.fill("[name=code]", code.lower().replace("-", " "))
                page.fill("[name=group]", "plants")
                page.click("dialog[open] button.main")
            assert pairing.wait(scaled_timeout(30)) == 0, pairing_log.read_text()
            rig.start("agent", at=gateway)
            rig.install_on_request(gateway)

        def values():
            return [
                (point["value"], point["quality"])
                for point in (node.points()["press/power"] for node in gateways)
            ]

        plant.setpoints[1, 100], plant.setpoints[1, 101] = 13, 14
        rig.publish_map("1.3", 'at: "hr:100"')
        assert rollout(1, "finished")["kept"] == 2
        for gateway, config in zip(gateways, configs, strict=True):
            config["devices"]["press"]["use"] = "acme-meter"
            gateway.configure(config)
            gateway.reload()
        until(lambda: values() == [(13, "good")] * 2, "the map is used")

        rig.publish_map("1.4", 'at: "hr:101"')
        assert rollout(2, "finished")["kept"] == 2
        assert values() == [(14, "good")] * 2
        page.reload()
        page.click("[aria-label='Roll back: maps meters 1.4']")
        page.click("dialog[open] button.main")
        assert rollout(2, "returned")["returned"] == 2
        until(lambda: values() == [(13, "good")] * 2, "the map of before is used")

        rig.publish_map("1.5", 'at: "hr:100", invalid: [13]')
        stopped = rollout(3, "stopped")
        assert (stopped["kept"], stopped["failed"], stopped["waiting"]) == (0, 1, 1)
        [failure] = stopped["failures"]
        assert "good" in failure["reason"]
        until(lambda: values() == [(13, "good")] * 2, "the first gateway is back")
        own_page = rig.console(
            next(node for node in gateways if node.folder.name == failure["gateway"]), chromium
        )
        own_page.goto("system")
        own_page.click("a:text('Updates')")
        assert "failed" in own_page.locator("tr", has_text="maps meters 1.5").inner_text()
        assert "maps meters\t1.3" in own_page.locator("table").last.inner_text()
    for log in tmp_path.glob("*/*.log"):
        assert "Traceback" not in log.read_text(), log
