"""A server that does not know yet whether its line echoes executes each write once."""

import pytest

from drivers.modbus.wire import pdu
from drivers.modbus.wire.line import Mode, Timing
from tests.drivers.modbus.wire.line_rig import MS, OURS, READ, Slaves

pytestmark = pytest.mark.parametrize("mode", list(Mode))
WRITE, OTHER_WRITE = pdu.write_single_register(5, 9), pdu.write_single_register(5, 10)


def send(slaves, request, wait_ms=30):
    slaves.receive_frame(OURS, request)
    slaves.wait(wait_ms * MS)


@pytest.mark.parametrize(("noise", "latency_ms"), [(b"", 3), (b"\0", 20), (b"", 255)])
@pytest.mark.parametrize(
    "request_hex", ["06 0005 0009", "16 0005 00f2 0025", "10 0005 0001 02 0009", "05 0001 ff00"]
)
def test_the_echo_of_a_first_response_is_not_a_request(mode, request_hex, noise, latency_ms):
    slaves = Slaves(mode)
    for count in (1, 2, 3):
        send(slaves, bytes.fromhex(request_hex), latency_ms)
        slaves.receive(noise + slaves.responses()[-1])
        slaves.wait(100 * MS)
        assert len(slaves.taken) == len(slaves.responses()) == count


def test_a_damaged_echo_does_not_prove_that_there_is_none(mode):
    slaves = Slaves(mode)
    send(slaves, OTHER_WRITE)
    slaves.receive(slaves.responses()[-1][1:])
    slaves.wait(3000 * MS)
    send(slaves, WRITE)
    slaves.receive(slaves.responses()[-1])
    assert len(slaves.taken) == 2


@pytest.mark.parametrize(("first", "wait_ms"), [(READ, 30), (OTHER_WRITE, 30), (WRITE, 400)])
def test_a_client_can_repeat_a_write_on_a_line_without_echo(mode, first, wait_ms):
    slaves = Slaves(mode)
    for request in (first, WRITE, WRITE, WRITE):
        send(slaves, request, wait_ms)
    assert len(slaves.responses()) == 4


def test_a_repetition_that_was_taken_for_an_echo_can_be_retried(mode):
    slaves = Slaves(mode)
    for wait_ms in (30, 1000, 1000, 1000):
        send(slaves, WRITE, wait_ms)
    assert (len(slaves.responses()), slaves.session.counters.echoes) == (3, 1)


def test_a_tcp_client_can_repeat_its_first_write_at_once(mode):
    slaves = Slaves(mode, timing=Timing.over_tcp())
    for _ in range(2):
        send(slaves, WRITE, 1)
    assert len(slaves.responses()) == 2
