"""A single address cannot use up all associations."""

from __future__ import annotations

import socket

from drivers.dicom.associations import Associations
from tests.declared_limits import reaches


@reaches("drivers.dicom.config.DicomSource.per_caller")
def test_address_at_its_limit_is_rejected_while_others_are_admitted() -> None:
    table = Associations(20, per_caller=2)
    with socket.socket() as unused:
        for number in (1, 2):
            assert table.admit(number, unused, "modality", 0)
            assert table.request_received(number, 0)
        assert not table.admit(3, unused, "modality", 0)
        assert table.admit(4, unused, "other", 0)
