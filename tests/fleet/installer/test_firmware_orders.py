"""The installer's firmware orders, executed by the real state machine in virtual time."""

import msgspec
import pytest

from firmware_bridge.mcuboot import read_image
from gateway.config.keys.zones import load_zone
from gateway.fleet.rollout import Window
from gateway.fleet.schedule import next_opening
from tests.firmware_bridge.model_board import ModelBoard
from tests.fleet.installer.simulation import MINUTE
from tests.fleet.installer.sites import ImageMaker
from tests.fleet.installer.update_rig import with_board

OLD = "01"


@pytest.fixture
def image(site):
    maker = ImageMaker(site.work / "maker")
    with_board(site, maker)
    return maker.image("2.0.0")


@pytest.fixture
def board(site, image):
    """Return a board with the same version as `image`, but another hash."""
    board = site.gateway.boards["boiler"] = ModelBoard(lambda: site.time.now_s, "2.0.0", OLD)
    return board


def install(site, image, policy=MINUTE):
    return site.install("firmware", "boiler", "2", {"a.bin": image}, policy)


def test_recalled_firmware_never_starts(site, image, board):
    board.is_when_true = False
    update = install(site, image)
    assert (update.phase, update.cause) == ("waiting", "condition")
    board.is_when_true = True
    board.on_restart = lambda *_: pytest.fail("the board was restarted")
    assert site.request("go_back", update.rollout).phase == "returned"
    assert (board.running, board.other) == (OLD, None)


def test_the_restart_waits_for_the_board_and_the_next_window(site, image, board):
    window = Window(days=tuple(range(7)), start_minute=240, end_minute=300)
    policy = msgspec.structs.replace(MINUTE, windows=(window,))

    def wait_for_window():
        now_ms = site.time.wall_ns() // 10**6
        site.time.sleep((next_opening(policy, now_ms, load_zone("Europe/Berlin")) - now_ms) / 1000 + 1)

    wait_for_window()
    board.is_when_true = False
    number = install(site, image, policy).rollout
    site.time.sleep(3600)
    board.is_when_true, board.is_on = True, False
    assert site.request("install", number).cause == "device"
    board.is_on = True
    assert "its window opens" in site.request("install", number).reason
    assert (board.running, board.is_pending) == (OLD, False)
    wait_for_window()
    assert site.request("install", number).phase == "kept"
    assert (board.running, board.is_confirmed) == (read_image(image).hash.hex(), True)


@pytest.mark.parametrize("may_revert", [True, False])
def test_bad_firmware_fails_even_if_its_revert_must_wait(site, image, board, may_revert):
    board.bad_hashes = {read_image(image).hash.hex()}
    board.on_restart = lambda *_: setattr(board, "is_when_true", may_revert)
    update = install(site, image)
    assert (update.phase, board.running == OLD) == ("failed", may_revert)
    assert "starts is bad" in update.reason
    board.is_when_true = True
    board.tick()
    assert board.running == OLD
