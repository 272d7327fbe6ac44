"""Lists an object's attributes for display. A short-lived child process holds the 5,000 attribute names."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.aio.host.child_jobs import ChildJobError, ChildTimeoutError, run_job_blocking
from gateway.aio.host.children import python_command
from gateway.core.documents.document import DocumentTooLargeError, ShownPart
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OutlineNode

TIMEOUT_S: Final = 30
OUTLINE_TIMEOUT_S: Final = 600  # includes reading an object of gigabytes from a slow disk


def describe_attributes(data: bytes) -> Sequence[ShownPart]:
    """Return the attributes of a possibly truncated DICOM file.

    Blocks for about a second. Raises ValueError with a user-facing message.
    """
    try:
        return run_job_blocking(
            python_command("-m", "drivers.dicom.child.describing"),
            [data],
            decode=msgspec.msgpack.Decoder(tuple[ShownPart, ...]).decode,
            timeout_s=TIMEOUT_S,
        )
    except ChildTimeoutError:
        raise ValueError(
            f"found a file that cannot be parsed within {TIMEOUT_S} s, expected a DICOM file"
        ) from None
    except ChildJobError:
        raise ValueError("found unreadable data, expected a DICOM file") from None


def outline_object(content: Content) -> tuple[OutlineNode, ...]:
    """Return all attributes of a DICOM file of any size. See `OutlinedKind.outline`.

    The child limits its own CPU time and memory, and writes nothing until it has read its input.
    """
    try:
        result: tuple[OutlineNode, ...] | str = run_job_blocking(
            python_command("-m", "drivers.dicom.child.outlining"),
            content.chunks(),
            decode=msgspec.msgpack.Decoder(tuple[OutlineNode, ...] | str).decode,
            timeout_s=OUTLINE_TIMEOUT_S,
        )
    except ChildTimeoutError as error:
        raise ValueError(f"found an object whose listing {error}, expected a smaller one") from None
    except ChildJobError:
        raise ValueError("found attributes that cannot be listed, expected a valid DICOM file") from None
    if isinstance(result, str):
        raise DocumentTooLargeError(result)
    return result
