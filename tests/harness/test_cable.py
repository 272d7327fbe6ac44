"""The cable of `tests/support/cable.py` loses packets as a real one does."""

import socket

import pytest

from tests.support.cable import private_network
from tests.system.waiting import until

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("is_whole_port", [True, False])
def test_data_of_a_closed_socket_arrives_after_the_cut(is_whole_port):
    with private_network() as cable, socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client, server.accept()[0] as device:
            cable.cut(port) if is_whole_port else cable.lose(port, b"switch on")
            client.sendall(b"switch on")
            client.close()
            until(lambda: cable.count_dropped() >= 2, "the kernel repeats the packet")
            assert cable.count_unacknowledged(port) >= len(b"switch on")
            with pytest.raises(BlockingIOError):
                device.recv(100, socket.MSG_DONTWAIT)
            cable.heal()
            until(lambda: not cable.count_unacknowledged(port), "the data is acknowledged")
            assert device.recv(100) == b"switch on"
