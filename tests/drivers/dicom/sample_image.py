"""A DICOM image to send to archives."""

from __future__ import annotations

from pathlib import Path

import pydicom.data

IMAGE = Path(pydicom.data.__file__).parent / "test_files/CT_small.dcm"
