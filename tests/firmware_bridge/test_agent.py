"""The C agent as a separate board process, over UDP and under gcc's sanitisers."""

import asyncio
import contextlib
import random
import socket

import pytest

from firmware_bridge.board import BoardRejectedError
from firmware_bridge.wire.message import Message, read_message, write_message
from gateway.core.errors import GatewayError
from tests.firmware_bridge.agent_board import LOOPBACK, boiler_board
from tests.firmware_bridge.agent_rig import client, run_with_agent
from tests.firmware_bridge.scenarios import SCENARIOS
from tests.support.timeouts import Deadline, scaled_timeout

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_agent_passes_the_board_scenarios(scenario, tmp_path):
    run_with_agent(scenario, tmp_path)


def test_changes_need_the_key_and_replays_have_no_effect(tmp_path):
    """A replayed message changes nothing, and is rejected if its value was altered."""

    async def main(port):
        async with client(port, key="11" * 32) as (_, agent):
            with pytest.raises(BoardRejectedError, match="access denied"):
                await agent.set_point(1, 50)
        async with client(port, key=None) as (_, agent):
            with pytest.raises(GatewayError, match="no key_file"):
                await agent.set_point(1, 50)
        async with client(port) as (board, agent):
            await agent.set_point(1, 50)
            recorded = board.session._encoded
            await agent.set_point(1, 51)
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
                other.settimeout(scaled_timeout(5))
                other.connect((LOOPBACK, port))
                other.send(recorded)
                assert read_message(other.recv(600)).body == {"rc": 256}
                changed = bytearray(board.session._encoded)
                changed[changed.index(b"value") + 8] ^= 1
                other.send(changed)
                assert read_message(other.recv(600)).body == {"rc": 11}
                other.send(board.session._encoded)
                assert read_message(other.recv(600)).body == {}
            values = {point.number: point.value for point in (await agent.values(0)).values}
            assert values[1] == 51

    with boiler_board(tmp_path) as port:
        asyncio.run(main(port))


def test_agent_is_found_by_name_if_its_group_number_differs(tmp_path):
    async def main(port):
        async with client(port, group=70) as (_, agent):
            assert (await agent.about()).name == "boiler 1.4"

    with boiler_board(tmp_path) as port:
        asyncio.run(main(port))


def test_agent_survives_corrupted_messages(tmp_path):
    chance = random.Random(7)
    groups = [
        (group, command, operation)
        for group in (0, 100)
        for command in range(17)
        for operation in (0, 2)
        if (group, command, operation) != (0, 5, 2)  # this would reset the board
    ]
    with boiler_board(tmp_path, key=None) as port, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.connect((LOOPBACK, port))
        for _ in range(3000):
            group, command, operation = chance.choice(groups)
            body = {
                "from": chance.choice([0, 3, 2**31]),
                "session": 1,
                "number": 1,
                "point": 1,
                "value": 1.5,
                "ms": 9,
            }
            message = bytearray(write_message(Message(operation, group, command, 1, body), version=1))
            for _ in range(chance.randrange(4)):
                message[chance.randrange(8, len(message))] = chance.randrange(256)
            other.send(message[: chance.randrange(len(message))] if chance.random() < 0.1 else message)
        other.settimeout(0.2)
        last = write_message(Message(0, 0, 0, 77, {"d": "still there"}), version=1)
        responses = []
        limit = Deadline(20)
        while {"r": "still there"} not in responses:  # datagrams sent too fast are dropped
            assert not limit.has_expired()
            other.send(last)
            with contextlib.suppress(TimeoutError):
                responses.append(read_message(other.recv(600)).body)
