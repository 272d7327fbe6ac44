"""Documents received while a configuration is pending confirmation are delivered after a
rollback by restart.
"""

from __future__ import annotations

import copy
import json
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.change.transaction_record import TransactionRecord, TransactionState
from gateway.disk.filesystem import RealFileSystem
from tests.system.documents.document_rig import count_delivered_files, drop, message, site
from tests.system.process import Gateway
from tests.system.waiting import until


@pytest.mark.integration
@pytest.mark.parametrize("fault", ["route", "path"])
def test_restored_configuration_delivers_documents_received_before_rollback(
    fault: str, tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    config = site(tmp_path)
    gateway = make_gateway(config)
    gateway.start()
    gateway.stop()
    tried = copy.deepcopy(config) | {"journal": {"directory": str(tmp_path / "moved")}}
    if fault == "route":
        tried["documents"]["routes"][1]["where"] = {"MSH-10": "none"}
    else:
        tried["documents"]["destinations"]["lab"]["path"] = str(tmp_path / "missing")
    record = TransactionRecord(RealFileSystem(), gateway.state)
    trial = TransactionState(by="erik", why="", files=(), applied_ms=7, confirm_s=3600, baseline=b"{}")
    record.files.replace(gateway.config_dir, {"gateway.yaml": json.dumps(tried).encode()}, trial.about())
    record.save_restart(trial)
    gateway.start()
    order, admission = message("ORM^O01", 1), message("ADT^A01", 2)
    drop(tmp_path / "in", "1.hl7", order)
    drop(tmp_path / "in", "2.hl7", admission)
    until(lambda: len(count_delivered_files(tmp_path / "archive")) == 2, "both in the archive")
    until(lambda: not any((tmp_path / "in").glob("*.hl7")), "an empty folder")
    gateway.stop()
    gateway.start()  # rolls back
    until(lambda: count_delivered_files(tmp_path / "lab"), "the order")
    assert "no longer the journal" not in str(gateway.get("/healthz").json)
    gateway.stop()
    assert count_delivered_files(tmp_path / "lab") == Counter([order])
    assert count_delivered_files(tmp_path / "archive") == Counter([order, admission])
