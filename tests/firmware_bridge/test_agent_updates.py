"""mcumgr-toolkit updates the agent's firmware, and the board loses power at each step."""

import pytest

from tests.firmware_bridge.agent_board import KEY, LOOPBACK
from tests.firmware_bridge.agent_rig import signed_image
from tests.firmware_bridge.updatable_board import NEW, OLD, System, UpdatableBoard, signed_firmware
from tests.support.data_checks import data_check
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = pytest.mark.interop

SYSTEMS = [System.LINUX, pytest.param(System.FREERTOS, marks=pytest.mark.long)]
STEPS = {  # by the toolkit's report of its progress, which comes before a step, or after a chunk
    "before the upload": lambda text, _sent: text.startswith("Uploading"),
    "first chunk": lambda _text, sent: sent,
    "middle chunk": lambda _text, sent: sent and sent[0] > sent[1] / 2,
    "last chunk": lambda _text, sent: sent and sent[0] == sent[1],
    "before the mark": lambda text, _sent: text.startswith("Activating"),
    "before the reset": lambda text, _sent: text.startswith("Triggering"),
}


class CutOffError(Exception):
    """Ends the client at a step."""


def toolkit(port):
    require("mcumgr_toolkit")
    from mcumgr_toolkit import MCUmgrClient

    client = MCUmgrClient.udp(LOOPBACK, port, timeout_ms=int(scaled_timeout(2) * 1000))
    client.use_auto_frame_size()
    return client


def slots(board):
    return [(slot.version, slot.confirmed, slot.pending) for slot in toolkit(board.port).image_get_state()]


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("system", SYSTEMS)
def test_update_that_is_cut_off_leaves_the_old_image_and_can_be_repeated(tmp_path, system, step):
    image = signed_firmware(system, NEW)

    def cut_off(text, sent):
        if STEPS[step](text, sent):
            raise CutOffError

    with UpdatableBoard(system, tmp_path) as board:
        assert board.running_version() == OLD
        with pytest.raises(CutOffError):
            toolkit(board.port).firmware_update(image, progress=cut_off)
        board.power_cycle()
        if step == "before the reset":  # a marked image gets its one trial, which the next cut ends
            assert board.running_version() == NEW
            assert slots(board) == [(NEW, False, False), (OLD, True, False)]
            board.power_cycle()
        with data_check():
            assert board.running_version() == OLD
        toolkit(board.port).firmware_update(image)
        until(lambda: board.running_version() == NEW, "the new firmware runs")
        toolkit(board.port).image_set_state(confirm=True)
        board.power_cycle()
        assert board.running_version() == NEW
        assert slots(board) == [(NEW, True, False), (OLD, False, False)]


@pytest.mark.parametrize("system", SYSTEMS)
def test_board_returns_to_the_old_image_by_itself_if_no_client_confirms(tmp_path, system):
    with UpdatableBoard(system, tmp_path) as board:
        assert board.running_version() == OLD
        toolkit(board.port).firmware_update(signed_firmware(system, "3.0.0", trial_ms=300))
        until(
            lambda: (
                board.running_version() == OLD
                and slots(board) == [(OLD, True, False), ("3.0.0", False, False)]
            ),
            "the image has had its trial",
        )


@pytest.mark.parametrize(
    ("kind", "options", "hash_bytes"), [("ecdsa-p384", (), 48), ("ed25519", ("--sha", "512"), 64)]
)
def test_images_with_protected_entries_and_longer_hashes_are_listed(tmp_path, kind, options, hash_bytes):
    with UpdatableBoard(System.LINUX, tmp_path) as board:
        assert board.running_version() == OLD
        client = toolkit(board.port)
        client.image_upload(signed_image(kind, *options)[0])
        _, uploaded = client.image_get_state()
        assert (uploaded.version, len(uploaded.hash)) == ("1.4.0.7", hash_bytes)
        assert [slot.size for slot in client.image_slot_info()[0].slots] == [1 << 20] * 2
        client.image_erase()
        assert slots(board) == [(OLD, True, False)]


@pytest.mark.parametrize("system", SYSTEMS)
def test_client_without_the_key_cannot_update(tmp_path, system):
    with UpdatableBoard(system, tmp_path, KEY) as board:
        assert board.running_version() == OLD
        with pytest.raises(RuntimeError, match="EACCESSDENIED"):
            toolkit(board.port).firmware_update(signed_firmware(system, NEW))
        assert slots(board) == [(OLD, True, False)]
