"""Lists an object's attributes for display. A short-lived child process holds the 5,000 attribute names."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from gateway.aio.host.children import python_command
from gateway.core.documents.document import DocumentTooLargeError, ShownPart
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OutlineNode

TIMEOUT_S: Final = 30


def describe_attributes(data: bytes) -> Sequence[ShownPart]:
    """Return the attributes of a possibly truncated DICOM file.

    Blocks for about a second. Raises ValueError with a user-facing message.
    """
    try:
        result = subprocess.run(  # noqa: S603 - our own module
            python_command("-m", "drivers.dicom.child.describing"),
            input=data,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,  # error output may quote the file's content
            timeout=TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ValueError(
            f"found a file that cannot be parsed within {TIMEOUT_S} s, expected a DICOM file"
        ) from None
    if result.returncode:
        raise ValueError("found unreadable data, expected a DICOM file")
    return msgspec.msgpack.decode(result.stdout, type=tuple[ShownPart, ...])


def outline_object(content: Content) -> tuple[OutlineNode, ...]:
    """Return all attributes of a DICOM file of any size. See `OutlinedKind.outline`.

    The child limits its own CPU time and memory, and writes nothing until it has read its input.
    """
    with subprocess.Popen(  # noqa: S603 - our own module
        python_command("-m", "drivers.dicom.child.outlining"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,  # error output may quote the file's content
    ) as child:
        assert child.stdin is not None
        with suppress(BrokenPipeError):  # the child has failed, or has found the object too large
            child.stdin.writelines(content.chunks())
        output, _ = child.communicate()
    if child.returncode:
        raise ValueError("found attributes that cannot be listed, expected a valid DICOM file")
    result: tuple[OutlineNode, ...] | str = msgspec.msgpack.decode(output, type=tuple[OutlineNode, ...] | str)
    if isinstance(result, str):
        raise DocumentTooLargeError(result)
    return result
