"""An edited HL7 message at a third-party receiver."""

from __future__ import annotations

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.hl7.editing_rig import message
from tests.drivers.hl7.peer_programs import peer_program
from tests.system.documents.document_rig import command, drop
from tests.system.waiting import until


@pytest.mark.integration
def test_the_acknowledgement_of_an_edited_control_id_completes_the_delivery(tmp_path, make_gateway):
    (tmp_path / "in").mkdir()
    port = free_port()
    section = {
        "sources": {
            "ward": {"driver": "folder", "path": str(tmp_path / "in"), "type": "hl7v2", "settled": "100ms"}
        },
        "destinations": {"lab": {"driver": "hl7", "host": f"127.0.0.1:{port}"}},
        "routes": [{"to": "lab", "edit": [{"replace": {"MSH-10": {"pattern": "^", "with": "GW-"}}}]}],
    }
    gateway = make_gateway(
        {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": "127.0.0.1:0"}, "documents": section}
    )
    with peer_program(tmp_path, "receive", "hl7", port) as lab:
        until(lambda: lab.lines, "the receiver")
        gateway.start()
        drop(tmp_path / "in", "result.hl7", message("PID|1").replace(b"\r", b"\r\n"))
        until(lambda: "lab: delivered" in command(gateway, "list"), "the delivery")
        assert lab.lines == ["READY", "GW-1"]
