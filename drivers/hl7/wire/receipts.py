"""Recognises responses that are not HL7 acknowledgements but report no failure, such as `OK`.

They count as silence. Any other response may be an error or a login page.
"""

from __future__ import annotations

import re
from typing import Final

from drivers.hl7.wire.blocks import BYTE_ORDER_MARK

COMMIT: Final = b"\x06"  # the commit acknowledgement of MLLP release 2
_BLANK: Final = b"\x00\t\n\r \x0b\x1c" + COMMIT
_TEXT_BYTES_READ: Final = 256
_WORD: Final = re.compile(rb"[^\s\x00\x06\x1c\"'{}\[\]:,.!=|_-]+")
_POSITIVE: Final = frozenset(
    b"ok ack aa ca accepted acknowledged received stored queued success successful true".split()
)
_NEUTRAL: Final = frozenset(b"hl7 message status result code was has been successfully 200 201 202".split())
_HL7: Final = re.compile(rb"MS[AH][^A-Za-z0-9\s]")
_HL7_FAILURE: Final = re.compile(rb"ERR[^A-Za-z0-9\s]|MSA[^A-Za-z0-9\s](?! *(?i:AA|CA)\b)|\|NAK\b")
# A negated word, or one with an empty value, as in `{"accepted": []}`.
_DENIED: Final = re.compile(rb"""!\w|(?:%b)["']?\s*[:=]\s*(?:\[\s*\]|\{\s*\}|""|'')""" % b"|".join(_POSITIVE))


def is_receipt(response: bytes) -> bool:
    """Return whether a response is blank, a commit byte, a short confirmation, or HL7 without an error."""
    text = response.removeprefix(BYTE_ORDER_MARK).strip(_BLANK)
    if _HL7.match(text):
        return _HL7_FAILURE.search(text) is None
    if not text or len(text) > _TEXT_BYTES_READ:
        return not text
    words = set(_WORD.findall(text.lower())) - _NEUTRAL
    return bool(words) and words <= _POSITIVE and _DENIED.search(text.lower()) is None
