"""Corrects how pydicom reads and writes ISO 2022 IR 58."""

from __future__ import annotations

from pydicom import charset


def handle_gb2312_escapes() -> None:
    """Make pydicom strip and write the GB 2312 escape sequence (PS3.5, annex K) in this process.

    By default pydicom leaves that to the Python codec, which does not handle escape sequences.
    """
    vars(charset)["handled_encodings"] = tuple(
        handled_encoding for handled_encoding in charset.handled_encodings if handled_encoding != "iso_ir_58"
    )
