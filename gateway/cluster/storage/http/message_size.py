"""Count the values in MessagePack data without decoding them, since one byte can decode to a
64-byte object.
"""

from __future__ import annotations

from collections.abc import Container
from types import MappingProxyType
from typing import Final

# MessagePack formats by their first byte, with the number of bytes that follow it.
_SCALARS: Final = MappingProxyType(
    {0xCA: 4, 0xCB: 8, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD0: 1, 0xD1: 2, 0xD2: 4, 0xD3: 8}
)
_FIXED_EXTENSIONS: Final = MappingProxyType({0xD4: 1, 0xD5: 2, 0xD6: 4, 0xD7: 8, 0xD8: 16})
# These formats have a length field; the value is its width in bytes.
_STRINGS: Final = MappingProxyType({0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4})
_EXTENSIONS: Final = MappingProxyType({0xC7: 1, 0xC8: 2, 0xC9: 4})
_COLLECTIONS: Final = MappingProxyType({0xDC: 2, 0xDD: 4, 0xDE: 2, 0xDF: 4})


def exceeds(data: bytes, *, values_max: int, items_max: int, nested: Container[int]) -> bool:
    """Return whether the data has too many values in total, or too many items in one array or map.

    `nested` lists the extension types that contain MessagePack. Malformed data is left to the decoder.
    """
    values, spans = 0, [(0, len(data))]
    while spans:
        at, end = spans.pop()
        while at < end:
            first = data[at]
            at += 1
            values += 1
            if values > values_max:
                return True
            if first < 0xC0:
                at += first & 0x1F if first >= 0xA0 else 0  # fixstr
            elif width := _COLLECTIONS.get(first):
                if items_max < int.from_bytes(data[at : at + width]) <= end - at:
                    return True
                at += width
            elif width := _STRINGS.get(first):
                at += width + int.from_bytes(data[at : at + width])
            elif first in _EXTENSIONS or first in _FIXED_EXTENSIONS:
                width = _EXTENSIONS.get(first, 0)
                size = _FIXED_EXTENSIONS.get(first) or int.from_bytes(data[at : at + width])
                start = at + width + 1
                at = start + size
                if at <= end and data[start - 1] in nested:
                    spans.append((start, at))
            else:
                at += _SCALARS.get(first, 0)
    return False
