"""All attributes of an object, for people. A process that ends with it knows their 5,000 names."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.aio.children import python_command
from gateway.core.document import ShownPart

TIMEOUT_S: Final = 30


def described(data: bytes) -> Sequence[ShownPart]:
    """Of a file that may end early. Blocks for about a second. Raises ValueError, for people."""
    try:
        done = subprocess.run(  # noqa: S603 - our own module
            python_command("-m", "drivers.dicom.child.describing"),
            input=data,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,  # it may quote what it cannot read
            timeout=TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ValueError(f"found no end within {TIMEOUT_S} s, expected a DICOM file") from None
    if done.returncode:
        raise ValueError("found what cannot be read, expected a DICOM file")
    return msgspec.msgpack.decode(done.stdout, type=tuple[ShownPart, ...])
