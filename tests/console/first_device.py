"""Fixtures for the peers of a first site: a pymodbus device and mosquitto."""

import struct

import pytest

from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.support.peers import mosquitto, require


@pytest.fixture
def meter():
    """The port of a pymodbus server with 230.5 as a float in its first two holding registers."""
    require("pymodbus")
    words = [*struct.unpack(">HH", struct.pack(">f", 230.5)), *[0] * 30]
    with pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[words, [0]]) as port:
        yield port


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as running:
        yield running
