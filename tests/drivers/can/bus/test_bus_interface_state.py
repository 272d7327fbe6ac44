"""Tests for the CAN interface state reported by Linux and the suggested command to configure
the interface.
"""

from __future__ import annotations

import struct

import pytest

from drivers.can.bus.network_interface import InterfaceState, parse_interface, read_interface
from drivers.can.bus.opening import interface_problem
from drivers.can.models import CanLink
from gateway.core.errors import LinkError
from tests.drivers.can.udp_as_can import CAN0

UP = "ip link set can0 up type can"


def setup_command(words: str) -> str:
    return f"ip link set can0 down; {UP} {words} restart-ms 100 || {UP} {words}"


def attribute(kind: int, data: bytes) -> bytes:
    """Encode an rtnetlink(7) attribute, padded to a multiple of four bytes."""
    return struct.pack("=HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)


def newlink_response(*, flags: int = 1, can: bytes = b"", xstats: bytes = b"") -> bytes:
    """Build an RTM_NEWLINK message with the attributes shown by `ip -details -statistics link show can0`."""
    info = attribute(1, b"can\0") + attribute(2, can) + attribute(3, xstats)
    attributes = attribute(3, b"can0\0") + attribute(4, struct.pack("=I", 16)) + attribute(18, info)
    attributes += attribute(23, struct.pack("=24Q", 1000, 20, 8000, 160, *[0] * 20))
    body = struct.pack("=BxHiII", 0, 280, 3, flags, 0) + attributes
    return struct.pack("=IHHII", 16 + len(body), 16, 0, 1, 0) + body


def test_controller_state_is_parsed_from_netlink_response() -> None:
    can = attribute(1, struct.pack("=8I", 250_000, 875, 250, 6, 7, 2, 1, 2)) + attribute(
        4, struct.pack("=I", 2)
    )
    can += attribute(5, struct.pack("=2I", 2, 2)) + attribute(6, struct.pack("=I", 100))
    can += attribute(8, struct.pack("=2H", 128, 3))
    xstats = struct.pack("=6I", 9, 8, 7, 6, 5, 4)
    assert parse_interface("can0", newlink_response(can=can, xstats=xstats)) == InterfaceState(
        name="can0",
        is_up=True,
        kind="can",
        mtu=16,
        bitrate=250_000,
        state="error passive",
        is_listen_only=True,
        restart_ms=100,
        transmit_errors=128,
        receive_errors=3,
        times_bus_off=6,
        frames=1020,
        bytes=8160,
    )


def test_missing_attributes_are_tolerated() -> None:
    state = parse_interface("can0", newlink_response(flags=0))
    assert (state.is_up, state.bitrate, state.state) == (False, 0, "")


def test_interface_is_read_from_the_local_kernel() -> None:
    state = read_interface("lo")
    assert (state.name, state.is_up, state.state, state.bitrate) == ("lo", True, "", 0)


def test_error_names_the_missing_interface() -> None:
    with pytest.raises(LinkError, match="no such interface can77"):
        read_interface("can77")


def link(**keys: object) -> CanLink:
    return CanLink.model_validate({"driver": "can", "channel": "can0", **keys})


@pytest.mark.parametrize(
    ("keys", "state", "expected"),
    [
        ({"bitrate": 500_000}, {}, ""),
        ({}, {"state": "error passive"}, ""),
        ({"bitrate": 83_300}, {"bitrate": 83_333}, ""),
        ({"bitrate": 33_000}, {"bitrate": 33_333}, ""),
        ({"bitrate": 500_000}, {"bitrate": 499_999}, ""),
        ({"fd": True, "data_bitrate": 3_000_000}, {"mtu": 72, "data_bitrate": 2_999_999}, ""),
        (
            {"bitrate": 100_000},
            {"bitrate": 95_238},
            f"can0 runs at 95238 bit/s, expected 100000: {setup_command('bitrate 100000')}",
        ),
        (
            {"bitrate": 250_000},
            {},
            f"can0 runs at 500000 bit/s, expected 250000: {setup_command('bitrate 250000')}",
        ),
        (
            {"bitrate": 500_000},
            {"is_up": False},
            f"can0 is down: {setup_command('bitrate 500000')}",
        ),
        ({}, {"is_up": False, "kind": "vcan"}, "can0 is down: ip link set can0 up"),
        (
            {},
            {"state": "bus-off"},
            "can0 is bus-off after too many errors on the bus: ip link set can0 down; ip link set can0 up",
        ),
        (
            {"fd": True, "bitrate": 500_000, "data_bitrate": 2_000_000},
            {},
            f"can0 does not support CAN FD frames: {setup_command('bitrate 500000 dbitrate 2000000 fd on')}",
        ),
    ],
)
def test_interface_error_suggests_command_to_fix_it(
    keys: dict[str, object], state: dict[str, object], expected: str
) -> None:
    interface = InterfaceState(**{**{name: getattr(CAN0, name) for name in CAN0.__struct_fields__}, **state})
    assert interface_problem(link(**keys), interface) == expected
