"""Edited objects on their way through a real gateway to dcmtk and Orthanc."""

from __future__ import annotations

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.drivers.dicom.scenarios import edited
from tests.support.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.kills]


def test_edits_combine_with_every_destination_feature(tmp_path):
    for peer in ("dcmtk", "ip", "Orthanc"):
        require(peer)
    run_in_namespace(edited.edits_with_every_destination_feature, tmp_path)
