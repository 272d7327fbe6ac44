"""Zephyr's program binds port 1337 on all addresses, so `run_in_namespace` runs this in
an isolated network.
"""

from tests.drivers.rtos.boards import linux_board, probe


def probe_over_udp(folder):
    with linux_board("udp", folder):
        code, output = probe("--host", "127.0.0.1", "tasks")
        assert code == 0, output
        assert "smp_udp4" in output
    code, output = probe("--host", "127.0.0.1", "tasks")
    assert (code, output) == (1, "127.0.0.1:1337: port unreachable: nothing is listening on that port\n")
