"""MQTT 3.1.1 and 5: single packets, and a client session before and after CONNACK."""

from __future__ import annotations

from functools import partial

from gateway.core.errors import RemoteProtocolError
from gateway.kit.mqtt.wire import packets as p
from gateway.kit.mqtt.wire.decode import decode
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PacketType, Version
from tests.kit.mqtt.wire.session_rig import busy
from tests.parsers.entry import Entry, drive, join_chunks, split_chunks

COVERS = ("gateway/kit/mqtt/wire",)


def _traffic(version: Version) -> list[bytes]:
    more = {"properties": Properties(user_properties=(("a", "b"),))} if version is Version.V5 else {}
    packets = [
        p.Publish(topic="cmd/a", payload=b"1", qos=1, packet_id=1, **more),
        p.Acknowledgement(type=PacketType.PUBACK, packet_id=1, **more),
        p.Acknowledgement(type=PacketType.PUBREC, packet_id=11),
        p.Acknowledgement(type=PacketType.PUBCOMP, packet_id=11),
        p.Suback(packet_id=13, reasons=(1,), **more),
    ]
    return [encode(packet, version) for packet in packets]


def packet(version: Version, data: bytes) -> None:
    if data:
        decode(data[0], data[2:], version)  # the length is implied


def connecting(version: Version, data: bytes) -> None:
    session = ClientSession(Settings(client_id="a", version=version))
    session.connect(0)
    drive(session, split_chunks(data))


def connected(version: Version, data: bytes) -> None:
    drive(busy(version), split_chunks(data))


def _entries(version: Version) -> list[Entry]:
    traffic, connack = _traffic(version), encode(p.Connack(session_present=False, reason=0), version)
    connect = encode(p.Connect(client_id="a", version=version, clean_start=True, keep_alive=9), version)
    return [
        Entry(partial(packet, version), [*traffic, connack, connect], (RemoteProtocolError,)),
        Entry(partial(connecting, version), [connack + traffic[0]], (RemoteProtocolError,)),
        Entry(partial(connected, version), [join_chunks(traffic), *traffic[:3]], (RemoteProtocolError,)),
    ]


ENTRIES = [entry for version in Version for entry in _entries(version)]
