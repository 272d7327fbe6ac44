"""The agent in C as a board of its own, over UDP. gcc's checks of memory watch it meanwhile."""

import asyncio
import contextlib
import random
import socket

import pytest

from firmware_bridge.board import BoardRefusal
from firmware_bridge.wire.message import Message, read_message, write_message
from gateway.core.errors import GatewayError
from tests.firmware_bridge.agent_board import LOOPBACK, boiler_board
from tests.firmware_bridge.agent_rig import asked, client
from tests.firmware_bridge.scenarios import SCENARIOS
from tests.patience import Limit, patience

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda one: one.__name__)
def test_it_does_what_a_board_has_to_do(scenario, tmp_path):
    asked(scenario, tmp_path)


def test_changes_without_the_key_are_refused_and_a_recorded_one_is_done_once(tmp_path):
    """Recorded bytes change nothing when they come again, and are refused with another value in them."""

    async def main(port):
        async with client(port, key="11" * 32) as (_, agent):
            with pytest.raises(BoardRefusal, match="access denied"):
                await agent.set_point(1, 50)
        async with client(port, key=None) as (_, agent):
            with pytest.raises(GatewayError, match="no key_file"):
                await agent.set_point(1, 50)
        async with client(port) as (board, agent):
            await agent.set_point(1, 50)
            recorded = board.session._sent_as
            await agent.set_point(1, 51)
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
                other.settimeout(patience(5))
                other.connect((LOOPBACK, port))
                other.send(recorded)
                assert read_message(other.recv(600)).body == {"rc": 256}
                changed = bytearray(board.session._sent_as)
                changed[changed.index(b"value") + 8] ^= 1
                other.send(changed)
                assert read_message(other.recv(600)).body == {"rc": 11}
                other.send(board.session._sent_as)
                assert read_message(other.recv(600)).body == {}
            values = {point.number: point.value for point in (await agent.values(0)).values}
            assert values[1] == 51

    with boiler_board(tmp_path) as port:
        asyncio.run(main(port))


def test_it_is_found_by_its_name_where_the_firmware_has_its_number_already(tmp_path):
    async def main(port):
        async with client(port, group=70) as (_, agent):
            assert (await agent.about()).name == "boiler 1.4"

    with boiler_board(tmp_path) as port:
        asyncio.run(main(port))


def test_damaged_messages_do_the_agent_no_harm(tmp_path):
    chance = random.Random(7)
    groups = [
        (group, command, operation)
        for group in (0, 100)
        for command in range(17)
        for operation in (0, 2)
        if (group, command, operation) != (0, 5, 2)  # it would start anew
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
        answers = []
        limit = Limit(20)
        while {"r": "still there"} not in answers:  # what came too fast for it is lost
            assert not limit.passed()
            other.send(last)
            with contextlib.suppress(TimeoutError):
                answers.append(read_message(other.recv(600)).body)
