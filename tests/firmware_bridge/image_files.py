"""Unsigned MCUboot images, in the format that imgtool produces."""

import struct
from hashlib import sha256


def image_file(version):
    """Return an image file. `version` is a tuple of three numbers."""
    program = struct.pack("<IIHHIIBBHII", 0x96F3B83D, 0, 32, 0, 2000, 0, *version, 0, 0) + bytes(2000)
    return program + struct.pack("<HHHH", 0x6907, 40, 0x10, 32) + sha256(program).digest()
