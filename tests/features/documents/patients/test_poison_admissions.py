"""An ADT message whose processing raises halfway changes nothing."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.features.documents.patients.assignments import Assignments
from tests.features.documents.patients.ward import Ward


def test_a_transfer_that_raises_is_rolled_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_arguments: object, **_options: object) -> None:
        raise OverflowError

    ward = Ward(tmp_path)
    ward.adt("A01", "1", "ICU^3^A", at=10)
    monkeypatch.setattr(Assignments, "assign", fail)
    with pytest.raises(OverflowError):
        ward.adt("A02", "1", "ICU^4", at=20)
    assert ward.patient_number("monitor-3", 30) == "1"
    assert ward.register.patient_in("ICU^4") is None
