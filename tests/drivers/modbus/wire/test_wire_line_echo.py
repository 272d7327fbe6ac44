"""An echo is recognised after the noise that switching an RS-485 transmitter causes."""

import pytest

from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Response, TimedOut
from drivers.modbus.wire.line import Mode
from tests.drivers.modbus.wire.line_rig import GOOD, MS, OURS, READ, TIMEOUT, Line, Slaves

pytestmark = [
    pytest.mark.parametrize("mode", list(Mode)),
    pytest.mark.parametrize(
        ("has_echo", "noise"), [(True, b"\0"), (True, b"\xff" * 5), (False, b"\0"), (False, b"\xff\0")]
    ),
]
WRITE = pdu.write_single_register(5, 9)


@pytest.mark.parametrize("apart_ns", [0, 1])
@pytest.mark.parametrize("responds", [False, True])
def test_only_the_device_confirms_a_write(mode, has_echo, noise, responds, apart_ns):
    line = Line(mode, has_echo=has_echo)
    exchanges = [] if has_echo else [(READ, mode.encode(1, GOOD))]  # a read reveals the echo
    for request, response in [*exchanges, (WRITE, mode.encode(1, WRITE) if responds else b"")]:
        line.events.clear()
        line.send_request(1, request)
        line.feed_bytes(noise + line.sent[-1][1] + response, apart_ns=apart_ns)
        line.wait(2 * TIMEOUT)
        assert [type(event) for event in line.events] == [Response if response else TimedOut]


def test_a_server_does_not_execute_its_own_response(mode, has_echo, noise):
    slaves = Slaves(mode, has_echo=has_echo)
    requests = [WRITE, WRITE] if has_echo else [READ, WRITE, WRITE]
    for request in requests:
        slaves.receive_frame(OURS, request)
        slaves.wait(100 * MS)
        slaves.receive(noise + slaves.responses()[-1])
        slaves.wait(100 * MS)
    assert len(slaves.taken) == len(slaves.responses()) == len(requests)
