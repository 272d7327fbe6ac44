"""Outgoing associations end when the archive trickles or never finishes a message."""

from __future__ import annotations

import struct
import time
from collections.abc import Iterator
from typing import Any

import pytest
from pydicom.dataset import Dataset
from pynetdicom import AE, build_context, evt
from pynetdicom.sop_class import Verification

from drivers.dicom.child import fetching, waiting
from drivers.dicom.tools.peer import Peer
from drivers.dicom.wire.terms import STUDY_ROOT_FIND
from gateway.config.values import HostPort
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import endless, serving


def associate(port: int, timeout_s: float) -> Any:
    address = HostPort("127.0.0.1", port)
    peer = Peer(place=address, title="PACS", calling="GATEWAY", timeout_s=timeout_s, say=lambda _: None)
    return peer.associate([build_context(Verification)])


def test_a_trickling_pdu_ends_at_the_timeout() -> None:
    with serving(endless(struct.pack(">BxL", 2, 100_000), b"\0", pause_s=0.01)) as port:
        assert associate(port, 0.2) is None


@reaches("drivers.dicom.child.waiting.PDU_BYTES_MAX")
def test_an_oversized_pdu_ends_the_association_at_its_header() -> None:
    header = struct.pack(">BxL", 2, waiting.PDU_BYTES_MAX + 1)
    with serving(endless(header, b"\0", pause_s=0.01)) as port:
        assert associate(port, 3600) is None


@reaches("drivers.dicom.child.waiting.RESPONSE_BYTES_MAX")
def test_a_message_without_a_last_fragment_ends_the_association(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "RESPONSE_BYTES_MAX", 100_000)
    value = b"\x01\x01" + bytes(16_000)  # context 1, a command fragment that is not the last
    pdu = struct.pack(">BxLL", 4, 4 + len(value), len(value)) + value

    def respond(event: evt.Event) -> int:
        event.assoc.dul.socket.socket.sendall(pdu * 8)
        while event.assoc.dul.is_alive():
            time.sleep(0.01)
        return 0

    archive = AE()
    archive.add_supported_context(Verification)
    archive.network_timeout = None
    server = archive.start_server(("127.0.0.1", 0), block=False, evt_handlers=[(evt.EVT_C_ECHO, respond)])
    try:
        association = associate(server.server_address[1], 3600)
        assert "Status" not in association.send_c_echo()
        assert association.dimse.message is None
    finally:
        archive.shutdown()


@reaches("drivers.dicom.child.fetching.STUDIES_MAX")
def test_a_search_with_too_many_matches_is_aborted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetching, "STUDIES_MAX", 3)

    def respond(event: evt.Event) -> Iterator[tuple[int, Dataset]]:
        for _ in range(int(event.identifier.PatientID)):
            yield 0xFF00, event.identifier

    archive, caller = AE(), waiting.WaitingAE()
    archive.add_supported_context(STUDY_ROOT_FIND)
    server = archive.start_server(("127.0.0.1", 0), block=False, evt_handlers=[(evt.EVT_C_FIND, respond)])
    remote = fetching.Archive("127.0.0.1", server.server_address[1], "PACS")
    try:
        assert len(fetching.find_studies(caller, remote, {"PatientID": "3"})) == 3
        with pytest.raises(fetching.FetchError, match="more than 3 matches"):
            fetching.find_studies(caller, remote, {"PatientID": "4"})
    finally:
        archive.shutdown()
