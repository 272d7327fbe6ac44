"""Checks that the size and hash of an Attachment match its data. FHIR R4, "Data Types", "Attachment"."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Mapping
from typing import Any, Final

from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath

_HEXADECIMAL: Final = re.compile(r"[0-9a-fA-F]{40}")


def check_attachment(value: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Compare `size` and `hash` with `data`. Content behind a `url` is never fetched."""
    size, digest = value.get("size"), value.get("hash")
    if size is None and digest is None:
        return
    if "data" not in value:
        if "url" in value:
            examination.cannot_check(path, "size and hash of an attachment", "its content is at a URL")
        return
    try:
        content = base64.b64decode(value["data"])
        stated = None if digest is None else base64.b64decode(digest)
    except ValueError:
        return  # the check of the type base64Binary reports this
    if size is not None and size != len(content):
        expected = f"{len(content)}, the number of bytes in data"
        examination.report((path, "size"), format_value(size), expected, rule="definition of Attachment.size")
    if stated is not None and stated != (actual := hashlib.sha1(content, usedforsecurity=False).digest()):
        expected = f"{base64.b64encode(actual).decode()}, the SHA-1 hash of data in base64"
        is_warning = _HEXADECIMAL.fullmatch(value["hash"]) is not None  # an official example has this form
        rule = "definition of Attachment.hash"
        examination.report((path, "hash"), format_value(digest), expected, rule=rule, is_warning=is_warning)
