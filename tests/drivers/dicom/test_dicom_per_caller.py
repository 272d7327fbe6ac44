"""A single address cannot use up all associations."""

from __future__ import annotations

import asyncio
import socket
from contextlib import closing

import pytest

from drivers.dicom import receiver as receiver_module
from drivers.dicom.associations import Associations
from drivers.dicom.config import DicomSource
from drivers.dicom.receiver import DicomReceiver
from tests.support.declared_limits import reaches


@reaches("drivers.dicom.config.DicomSource.per_caller")
def test_address_at_its_limit_is_rejected_while_others_are_admitted() -> None:
    table = Associations(20, per_caller=2)
    with socket.socket() as unused:
        for number in (1, 2):
            assert table.admit(number, unused, "modality", 0)
            assert table.request_received(number, 0)
        assert not table.admit(3, unused, "modality", 0)
        assert table.admit(4, unused, "other", 0)


@pytest.mark.parametrize(("key", "archives"), [("per_caller", {"PACS"}), ("associations", set())])
def test_a_rejection_names_the_limit_and_its_effect_on_commitments(
    tmp_path, caplog, monkeypatch, key, archives
):
    monkeypatch.setattr(receiver_module, "COMMITTING", archives)
    model = DicomSource.model_validate({"driver": "dicom", "listen": "127.0.0.1:0", key: 1})
    ours, theirs = socket.socketpair()
    theirs.close()
    ours.setblocking(False)
    with closing(DicomReceiver(model)) as receiver:
        receiver.set_state_dir(tmp_path)
        assert receiver._associations.admit(0, ours, "127.0.0.1", 0)
        assert receiver._associations.request_received(0, 0)
        asyncio.run(receiver._serve_connection(ours, "127.0.0.1", 104, None))
    (record,) = caplog.records
    assert "limit of 1 associations" in record.reason
    assert f"raise `{key}`" in record.reason
    assert ("`commit_within`" in record.reason) == bool(archives)
