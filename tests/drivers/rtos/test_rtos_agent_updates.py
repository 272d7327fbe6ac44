"""A gateway updates firmware that has the agent, while the board or the gateway is killed at each step."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.drivers.rtos.commands import ALLOWED, TOKEN, write
from tests.drivers.rtos.cutting_relay import Step, cutting_relay
from tests.firmware_bridge.agent_board import KEY
from tests.firmware_bridge.updatable_board import (
    NEW,
    OLD,
    System,
    UpdatableBoard,
    public_key,
    signed_firmware,
)
from tests.support.data_checks import data_check
from tests.support.peers import LOOPBACK
from tests.system.conftest import make_gateway  # noqa: F401 - a fixture
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

KILLS = [
    (System.LINUX, "board", Step.MIDDLE_CHUNK, True),
    *(
        pytest.param(System.FREERTOS, victim, step, is_executed, marks=pytest.mark.long)
        for victim in ("board", "gateway")
        for step, is_executed in [*((step, True) for step in Step), (Step.CONFIRM, False)]
    ),
]


def configure(gateway, system, port):
    images = gateway.folder / "images"
    images.mkdir()
    (images / "new.bin").write_bytes(signed_firmware(system, NEW))
    (gateway.config_dir / "maker.pem").write_bytes(public_key(system))
    (gateway.config_dir / "board.key").write_text(KEY)
    (gateway.config_dir / "hmi.token").write_text(TOKEN)
    link = {"driver": "rtos", "host": f"{LOOPBACK}:{port}", "key_file": "board.key", "image_key": "maker.pem"}
    tags = {"version": {"at": "firmware:version", "write": {}}, "update": {"at": "firmware:update"}}
    firmware = {"folder": str(images), "trial": "1s"}
    gateway.configure(
        {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": f"{LOOPBACK}:0", **ALLOWED},
            "scan": {"normal": "500ms"},
            "links": {"board": link},
            "devices": {"meter": {"link": "board", "firmware": firmware, "tags": tags}},
        }
    )


@pytest.mark.parametrize(("system", "victim", "step", "is_executed"), KILLS)
def test_update_survives_a_kill(tmp_path, make_gateway, system, victim, step, is_executed):  # noqa: F811 - as above
    gateway, image = make_gateway(None), signed_firmware(system, NEW)

    def value(tag):
        return gateway.points()[f"meter/{tag}"]["value"]

    with (
        UpdatableBoard(system, tmp_path, KEY) as board,
        cutting_relay(board, image, step, is_executed=is_executed) as relay,
        ThreadPoolExecutor() as commands,
    ):
        configure(gateway, system, relay.port)
        gateway.start()
        until(lambda: value("version") == OLD, "the board is read")
        commands.submit(write, gateway, NEW, "version", "meter")  # a killed gateway gives no outcome
        until(relay.is_cut.is_set, "the update reaches the step", within_s=60)
        if step is Step.RESET:
            until(lambda: board.running_version() == NEW, "the board has restarted")
        if victim == "board":
            board.power_cycle()
        else:
            gateway.kill()
        is_trial_cut = victim == "board" and (step is Step.RESET or not is_executed)
        has_started = step in {Step.RESET, Step.CONFIRM} or (victim, step) == ("board", Step.MARK)
        with data_check():
            assert board.running_version() == (NEW if has_started and not is_trial_cut else OLD)
        relay.restore()
        if victim == "gateway":
            gateway.start()
        ending = f"version {OLD} is running again" if is_trial_cut else f"version {NEW} confirmed"
        until(lambda: str(value("update")).endswith(ending), "the update ends", within_s=90)
        board.power_cycle()
        with data_check():
            assert board.running_version() == (OLD if is_trial_cut else NEW)
