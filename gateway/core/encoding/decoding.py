"""The exceptions that msgspec raises for malformed input."""

from __future__ import annotations

from typing import Final

import msgspec

# Besides its own errors: a string that is not UTF-8, deep nesting (also in a field that is skipped), and a
# MessagePack timestamp that is out of range.
DECODE_ERRORS: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, OverflowError)
