"""Applies edits to DICOM files, and builds small files by hand."""

from __future__ import annotations

import io
import struct
from pathlib import Path

import pydicom.data
from pydicom.filereader import dcmread

from drivers.dicom.documents import EXPLICIT, KIND
from gateway.config.document_edits import EditStep
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.steps import compile_edit

FILES = Path(pydicom.data.__file__).with_name("test_files")
CHARSET_FILES = FILES.with_name("charset_files")
UNDEFINED = 0xFFFF_FFFF


def compiled(*steps):
    return compile_edit([EditStep.model_validate(step) for step in steps], KIND, {})


def edit(data, *steps, chunk_bytes=1021):
    """Edit a file as a stream of chunks, and return the result."""

    def chunks():
        return (data[start : start + chunk_bytes] for start in range(0, len(data), chunk_bytes))

    result = compiled(*steps).apply(Content(len(data), chunks))
    output = b"".join(result.chunks())
    assert len(output) == result.size_bytes
    return output


def sample(name):
    return ((CHARSET_FILES if name.startswith("chr") else FILES) / f"{name}.dcm").read_bytes()


def parse(data):
    return dcmread(io.BytesIO(data))


def element(tag, vr, value, length=None):
    """Encode an element in little endian. An empty `vr` gives implicit VR."""
    form = "<HH0sI" if not vr else "<HH2sxxI" if vr in {"SQ", "UN", "OB", "UT"} else "<HH2sH"
    return struct.pack(form, tag >> 16, tag & 0xFFFF, vr.encode(), length or len(value)) + value


def sequence(tag, vr, *items, is_defined=True):
    if is_defined:
        return element(tag, vr, b"".join(element(0xFFFEE000, "", item) for item in items))
    ended = (element(0xFFFEE000, "", item + element(0xFFFEE00D, "", b""), UNDEFINED) for item in items)
    return element(tag, vr, b"".join(ended) + element(0xFFFEE0DD, "", b""), UNDEFINED)


def file_of(*elements, syntax=EXPLICIT):
    uid = syntax.encode() + bytes(len(syntax) % 2)
    return bytes(128) + b"DICM" + element(0x00020010, "UI", uid) + b"".join(elements)
