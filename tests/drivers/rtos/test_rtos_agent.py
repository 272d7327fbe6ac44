"""A gateway reads and writes the application of a board whose firmware has the agent."""

import pytest

from tests.drivers.rtos.agent_site import site
from tests.drivers.rtos.commands import TOKEN, write
from tests.firmware_bridge.agent_board import KEY, boiler_board, built_with_group, running_board
from tests.system.conftest import make_gateway  # noqa: F401 - a fixture
from tests.system.waiting import until

pytestmark = pytest.mark.interop


CONTROLS = {
    "priority": {"at": "task:control.priority", "write": {"verify": "readback"}, "lease": "1s"},
    "suspended": {"at": "task:control.suspended", "write": {}},
    "flush": {"at": "job:flush.start", "write": {}},
    "control": {"at": "job:control.start", "write": {}},
    "flushes": {"at": "job:flush.runs"},
    "masked": {"at": "interrupt:timer.masked", "write": {}},
}


def test_board_controls_and_lease_expiry(tmp_path, make_gateway):  # noqa: F811 - as above
    with boiler_board(tmp_path) as port:
        config = site(port, key_file="board.key")
        config["devices"]["boiler"] = {"link": "board", "watch": "health", "tags": CONTROLS}
        gateway = make_gateway(config)
        (gateway.config_dir / "board.key").write_text(f"{KEY}\n")
        (gateway.config_dir / "hmi.token").write_text(TOKEN)
        gateway.start()

        def value(tag):
            return gateway.points().get(f"boiler/{tag}", {}).get("value")

        until(lambda: value("task.control.load") is not None, "tags for its health are found")
        assert {"boiler/reset_reason", "boiler/job.control.missed", "boiler/lock.bus.inversions"} <= {
            *gateway.points()
        }
        assert 0 <= value("task.control.load") <= 100
        before = value("priority")
        assert write(gateway, before + 1, "priority") == ("verified", "")
        until(lambda: value("priority") == before, "its lease ends")
        assert write(gateway, True, "flush") == ("sent", "")
        until(lambda: value("flushes") == 1, "the job has run")
        assert write(gateway, False, "flush")[0] == "rejected"
        assert "permits this only if it is declared" in write(gateway, True, "suspended")[1]
        assert "access denied" in write(gateway, True, "control")[1]
        outcome, reason = write(gateway, True, "masked")
        assert outcome == "rejected"
        assert "cannot mask interrupts here; it offers " in reason


def test_application_points_are_read_and_written(tmp_path, make_gateway):  # noqa: F811 - as above
    with boiler_board(tmp_path) as port:
        gateway = make_gateway(site(port, key_file="board.key"))
        (gateway.config_dir / "board.key").write_text(f"{KEY}\n")
        (gateway.config_dir / "hmi.token").write_text(TOKEN)
        gateway.start()
        points = until(
            lambda: (current := gateway.points())["boiler/runs"]["quality"] == "good" and current,
            "the board is read",
        )
        assert 15 < points["boiler/temperature"]["value"] < 90
        assert isinstance(points["boiler/burner"]["value"], bool)
        assert points["boiler/setpoint"]["value"] == 60
        assert points["boiler/door"]["quality"] == "bad/invalid"
        assert points["boiler/heap"]["quality"] == "bad/config-fault"
        assert write(gateway, 72.5) == ("verified", "")
        until(lambda: gateway.points()["boiler/setpoint"]["value"] == 72.5, "it shows what was written")
        outcome, reason = write(gateway, 5)
        assert (outcome, reason) == (
            "rejected",
            "rejected by the board: the firmware currently rejects this value",
        )


def test_an_agent_in_another_group_is_read_and_written(tmp_path, make_gateway):  # noqa: F811 - as above
    with running_board(built_with_group(tmp_path, 300), tmp_path, KEY) as port:
        gateway = make_gateway(site(port, key_file="board.key", agent_group=300))
        (gateway.config_dir / "board.key").write_text(f"{KEY}\n")
        (gateway.config_dir / "hmi.token").write_text(TOKEN)
        gateway.start()
        until(lambda: gateway.points()["boiler/setpoint"]["value"] == 60, "the board is read")
        assert write(gateway, 72.5) == ("verified", "")
