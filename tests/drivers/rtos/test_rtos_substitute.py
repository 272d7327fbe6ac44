"""Board faults raise device alarms, and a simulated board substitutes for an unresponsive one."""

import pytest

from tests.drivers.rtos.agent_site import site
from tests.drivers.rtos.commands import TOKEN, write
from tests.firmware_bridge.simulator_command import simulated_board
from tests.system.conftest import make_gateway  # noqa: F401 - a fixture
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def test_faults_raise_alarms_and_unresponsive_board_is_substituted(make_gateway):  # noqa: F811 - as above
    with simulated_board() as (board, port):
        config = site(port, timeout="300ms")
        config["devices"]["boiler"] |= {"fallback": "simulated", "watch": "health"}
        gateway = make_gateway(config)
        (gateway.config_dir / "hmi.token").write_text(TOKEN)
        gateway.start()

        def qualities():
            points = gateway.points()
            return {
                points[f"boiler/{tag}"]["quality"]
                for tag in ("temperature", "setpoint", "runs", "heap", "uptime")
            }

        def alarms():
            return {alarm["name"] for alarm in gateway.get("/v1/alarms").json["alarms"]}

        until(lambda: qualities() == {"good"}, "the board is read")
        until(lambda: write(gateway, 61) == ("verified", ""), "the board takes a value")
        health = {"boiler/heap.main.lowest_free", "boiler/task.control.load", "boiler/restarts"}
        until(lambda: health <= {*gateway.points()}, "tags for its health are found")

        print("fault overrun", "fault inversion", sep="\n", file=board.stdin, flush=True)
        expected = {"boiler:deadline missed control", "boiler:priority inversion bus"}
        until(lambda: alarms() >= expected, lambda: f"{expected} among {alarms()}")
        until(lambda: "deadline missed" in gateway.log, "it is in the log")
        assert gateway.log.count("deadline missed") == 1

        print("fault silent", file=board.stdin, flush=True)
        until(lambda: qualities() == {"uncertain/substituted"}, "the simulated one stands in")
        (device,) = gateway.link("board")["devices"]
        assert device["reason"].startswith("values are simulated because the board does not respond: ")
        assert write(gateway, 62)[0] == "rejected"

        print("clear", file=board.stdin, flush=True)
        until(lambda: qualities() == {"good"}, "the board is back")
        assert gateway.points()["boiler/setpoint"]["value"] == 61
