"""The reason for a rejected association."""

from __future__ import annotations

from pynetdicom import evt
from pynetdicom.presentation import build_context
from pynetdicom.sop_class import Verification

from drivers.dicom.child.associating import association_failure
from drivers.dicom.child.waiting import WaitingAE
from tests.system.waiting import until


def test_a_rejection_is_named_if_it_arrives_before_the_caller_waits_for_it():
    def delay(event):
        dul = event.assoc.dul
        until(lambda: dul.peek_next_pdu() and not dul.socket._is_connected, "the rejection")

    archive = WaitingAE(ae_title="ARCHIVE")
    archive.require_called_aet = True
    archive.add_supported_context(Verification)
    server = archive.start_server(("127.0.0.1", 0), block=False)
    try:
        association = WaitingAE().associate(
            *server.server_address,
            contexts=[build_context(Verification)],
            ae_title="OTHER",
            evt_handlers=[(evt.EVT_REQUESTED, delay)],
        )
    finally:
        archive.shutdown()
    assert "called AE title OTHER" in association_failure(association, "GATEWAY", "OTHER")
