"""Writes performed procedure steps to files and forwards them to an MPPS SCP (PS3.4, annex F)."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from pydicom.dataset import Dataset, FileMetaDataset
from pydicom.filereader import dcmread
from pydicom.filewriter import dcmwrite
from pydicom.uid import ImplicitVRLittleEndian
from pynetdicom.association import Association

from drivers.dicom.child.channel import Message
from drivers.dicom.wire.terms import PROCEDURE_STEP

SCHEDULED: Final = "ScheduledStepAttributesSequence"
"""The attribute that distinguishes stored requests: N-CREATE must have it and N-SET must not
(PS3.4, F.7.2).
"""
DUPLICATE: Final = 0x0111
ENDED: Final = 0xA710


def write_step(path: Path, instance: str, attributes: Dataset) -> None:
    """Write a modality's N-CREATE or N-SET attributes to a file in the default transfer syntax.

    Raises `OSError`.
    """
    step = Dataset()
    step.update(attributes)
    step.SOPClassUID, step.SOPInstanceUID = PROCEDURE_STEP, instance
    step.file_meta = FileMetaDataset()
    step.file_meta.TransferSyntaxUID = ImplicitVRLittleEndian
    dcmwrite(path, step, implicit_vr=True, little_endian=True, enforce_file_format=True)


def send_step(association: Association, path: Path, *, may_be_repeated: bool) -> Message:
    """Forward a stored step.

    If `may_be_repeated` is set, a step that the peer already has counts as success.
    """
    step = dcmread(path)
    instance, is_new = step.SOPInstanceUID, SCHEDULED in step
    del step.SOPClassUID, step.SOPInstanceUID
    send = association.send_n_create if is_new else association.send_n_set
    status, _ = send(step, PROCEDURE_STEP, instance)
    if "Status" not in status:
        return {"unanswered": "the procedure step"}
    is_known = status.Status == DUPLICATE if is_new else status.get("ErrorID") == ENDED
    return {"status": 0 if is_known and may_be_repeated else int(status.Status)}
