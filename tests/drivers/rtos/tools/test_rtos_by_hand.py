"""`gateway probe rtos` reads and changes a simulated board that runs the agent."""

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from drivers.rtos.tools import actions
from drivers.rtos.tools.agent_actions import AGENT_ACTIONS
from drivers.rtos.tools.commands import probe
from drivers.rtos.tools.probe import run_unlocked
from drivers.rtos.tools.selftest import selftest
from firmware_bridge.agent_client import GROUP
from firmware_bridge.images import read_slots
from firmware_bridge.mcuboot import read_image
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.firmware import BOILER
from gateway.core.errors import GatewayError
from tests.firmware_bridge.agent_rig import signed_image
from tests.firmware_bridge.board_rig import run_with_board, simulated_board
from tests.firmware_bridge.buffer_requests import read_buffer

SHOWN = {
    "agent": "boiler 1.4",
    "memory": "main 40960 65536 38912 32768",
    "interrupts": "17 flow 0 0.03",
    "timers": "control 10",
    "jobs": "control 10 8",
    "locks": "bus",
    "points": "setpoint 60.0 °C writable",
    "log": "started",
}


def normalise_output(lines):
    """Join `lines` and collapse their column padding."""
    return "\n".join(" ".join(line.split()) for line in lines)


def test_all_agent_listings_are_shown():
    async def work(_board, agent):
        for action, expected in SHOWN.items():
            run_action, _, _ = AGENT_ACTIONS[action]
            assert expected in normalise_output(await run_action(agent, ())), action

    run_with_board(work)


def test_interrupts_and_memory_that_are_not_reported_are_not_shown_as_none():
    """Earlier agents respond with an empty list of interrupts, as this board does."""
    firmware = replace(BOILER, interrupts=(), heaps=(), pools=())

    async def work(board, agent):
        for action in ("interrupts", "memory"):
            with pytest.raises(GatewayError, match="not supported: the firmware does not report its "):
                await AGENT_ACTIONS[action][0](agent, ())
        assert "interrupts missing in the firmware" in normalise_output(await selftest(board))

    run_with_board(work, SimulatedBoard(firmware, random_bytes=bytes))


def test_events_are_shown_with_names_and_durations():
    board = simulated_board()
    board.set_fault("overrun", is_there=True)
    board.advance(1_000_000)

    async def work(_board, agent):
        run_action, _, _ = AGENT_ACTIONS["events"]
        assert "deadline missed control, after " in normalise_output(await run_action(agent, ()))

    run_with_board(work, board)


def test_tasks_interrupts_jobs_and_values_are_changed(tmp_path):
    recipe = tmp_path / "recipe"
    recipe.write_text("setpoint 70")
    board = simulated_board()

    def states():
        (radio,) = [task for task in board.kernel.tasks if task.plan.name == "radio"]
        (flow,) = [interrupt for interrupt in board.kernel.interrupts if interrupt.plan.name == "flow"]
        return radio.state == "suspended", radio.priority, flow.is_masked

    async def work(_board, agent):
        async def do(action, *args):
            run_action, numbers, _ = AGENT_ACTIONS[action]
            assert len(args) in numbers
            return normalise_output(await run_action(agent, args))

        assert states() == (False, 3, False)
        await do("suspend", "radio", "5s")
        await do("priority", "radio", "1")
        await do("mask", "flow")
        assert states() == (True, 1, True)
        await do("resume", "radio")
        await do("unmask", "flow")
        assert states() == (False, 1, False)
        runs = board.kernel.jobs[1].runs
        assert await do("start", "flush") == "flush started"
        await do("write", "setpoint", "61")
        assert "setpoint 61.0 °C" in await do("points")
        assert "11 bytes stored in buffer 1" in await do("buffer", str(recipe))
        assert await read_buffer(agent, 1) == b"setpoint 70"
        board.advance(board.kernel.now_us + 5_000_000)
        assert board.kernel.jobs[1].runs == runs + 1
        with pytest.raises(GatewayError, match="found 'door', expected control"):
            await do("suspend", "door")

    run_with_board(work, board)


def test_info_warns_about_board_without_key():
    async def check(board, _agent):
        is_open = "anyone who can reach this board can change it" in normalise_output(
            await actions.info(board)
        )
        assert is_open is (key is None)

    for key in (None, bytes(32)):
        run_with_board(check, SimulatedBoard(random_bytes=bytes, key=key), key=key)


def test_board_with_key_is_unlocked_for_one_action_only():
    key = bytes(32)

    async def check(board, _agent):
        assert "images locked: requires the board's key" in normalise_output(await selftest(board))
        opened = {"group": GROUP, "key": key, "is_reset": False}
        assert "images works: 1" in normalise_output(await run_unlocked(selftest, board, **opened))
        with pytest.raises(GatewayError, match="access denied"):
            await actions.reset(board)

    run_with_board(check, SimulatedBoard(random_bytes=bytes, key=key), key=key)


def test_manual_update_requires_signed_image(tmp_path):
    """Nothing is sent: either the confirmation is missing or the image is rejected first."""
    image, key, other = (tmp_path / name for name in ("new.bin", "maker.pem", "other.pem"))
    data, public = signed_image("ed25519")
    image.write_bytes(data)
    key.write_bytes(public)
    other.write_bytes(signed_image("ecdsa-p256")[1])

    def update(*options):
        return CliRunner().invoke(probe, ["--host", "127.0.0.1", *options, "update", str(image)])

    assert "expected --image-key FILE" in update().output
    assert "not signed with the configured key" in update("--image-key", str(other)).output
    assert "pass --yes to confirm" in update("--image-key", str(key)).output

    site = tmp_path / "site"
    site.mkdir()
    (site / "maker.pem").write_bytes(public)
    for model, expected in (
        ("boiler", "pass --yes to confirm"),
        ("mixer", "not for the board mixer"),
        ("boiler, when: not running", "may restart only while `not running`"),
    ):
        (site / "gateway.yaml").write_text(SITE.format(model=model))
        assert expected in CliRunner().invoke(probe, [str(site), "board", "update", str(image)]).output


SITE = """
version: 1
gateway: {{name: gw}}
links: {{board: {{driver: rtos, host: 127.0.0.1, image_key: maker.pem}}}}
devices:
  boiler:
    link: board
    firmware: {{folder: /var/lib/images, vendor: acme.com, model: {model}}}
    tags: {{version: {{at: "firmware:version"}}, running: {{at: "point:running", type: bool}}}}
"""


def test_pools_and_settings():
    async def work(board, _agent):
        assert "messages 29 32 21 64 B" in normalise_output(await actions.pools(board))
        for value, shown in (("Süd", "Süd"), ("0x3930", "90"), ("0x0001", "0x0001"), ("0xffc8", "0xffc8")):
            await actions.setting(board, ["limit", value])
            assert await actions.setting(board, ["limit"]) == [f"limit = {shown}"]
        with pytest.raises(GatewayError, match="pairs of hexadecimal digits"):
            await actions.setting(board, ["limit", "0x123"])

    run_with_board(work, key=None)


@pytest.mark.slow
def test_image_is_uploaded_erased_tried_and_installed():
    image = read_image(signed_image("ed25519")[0])

    async def by_steps(board, _agent):
        assert "Next: try 1.4.0" in normalise_output(await actions.upload(board, image))
        await actions.erase(board)
        with pytest.raises(GatewayError, match="found 0 inactive images"):
            await actions.set_for_test(board, "1.4.0+7")
        await actions.upload(board, image)
        await actions.set_for_test(board, "1.4.0+7")
        assert [slot.version for slot in await read_slots(board) if slot.is_pending] == ["1.4.0.7"]

    async def at_once(board, _agent):
        await actions.update(board, image, group=GROUP, key=None)
        (active,) = [slot for slot in await read_slots(board) if slot.is_active]
        assert (active.version, active.is_confirmed) == ("1.4.0.7", True)

    run_with_board(by_steps, key=None)
    run_with_board(at_once, key=None)
