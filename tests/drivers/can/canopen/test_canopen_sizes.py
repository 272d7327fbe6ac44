"""An object wider than its tag's type is never truncated and reported with good quality."""

import pytest

from tests.drivers.can.canopen_network import Network

FAULT = None, "bad/config-fault"


@pytest.mark.parametrize(
    ("kind", "command", "data", "shown"),
    [
        ("uint16", "43", "70110100", FAULT),
        ("uint16", "43", "feffffff", FAULT),
        ("int16", "43", "0100ffff", FAULT),
        ("bool", "4b", "00010000", FAULT),
        ("uint16", "43", "70110000", (4464, "good")),
        ("int16", "43", "feffffff", (-2, "good")),
        ("uint16", "4b", "7011abcd", (4464, "good")),
        ("uint16", "42", "7011abcd", (4464, "good")),
    ],
)
def test_extra_bytes_of_an_sdo_must_be_padding(tmp_path, kind, command, data, shown):
    tags = f'{{x: {{at: "0x2003/0:{kind}"}}}}'
    network = Network(tmp_path, f"devices: {{unit: {{link: bus, node: 8, tags: {tags}}}}}")
    network.run(0.1)
    network.send_soon([(0x588, bytes.fromhex(f"{command}032000{data}"), 0)])
    network.run(0.1)
    assert network.shown["unit"].now["x"] == shown
