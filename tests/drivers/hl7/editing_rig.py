"""Applies edit steps to HL7 messages."""

from __future__ import annotations

from drivers.hl7.documents import KIND
from tests.support.edit_steps import apply_steps

HEADER = "MSH|^~\\&|HIS|WARD|OLD^1.2.3^ISO||20260131080000||ORU^R01|1|P|2.5.1"


def edit(data, *steps, table=None):
    return apply_steps(KIND, data, steps, table)


def message(*segments, character_set="", codec="ascii"):
    header = HEADER + (f"||||||{character_set}" if character_set else "")
    return "".join(f"{segment}\r" for segment in (header, *segments)).encode(codec)
