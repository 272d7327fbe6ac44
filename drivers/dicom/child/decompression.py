"""Decompresses pixel data frame by frame with pydicom's decoders (PS3.5, 8.2). See `decompressor.py`.

Only the attributes that describe the pixel encoding change. The SOP Instance UID stays.
"""

from __future__ import annotations

import io
import json
import logging
import resource
import socket
import struct
import warnings
from collections.abc import Callable, Iterator
from itertools import chain
from pathlib import Path
from typing import Any, BinaryIO, Final

from pydicom import uid
from pydicom.encaps import encapsulate, generate_frames
from pydicom.pixels.decoders.base import get_decoder

from drivers.dicom.child.decompressor import MESSAGE_BYTES_MAX, DecompressionError
from drivers.dicom.child.frame_sizes import FrameSize, mismatch
from drivers.dicom.editing.dictionary import definition_of, tags_by_keyword
from drivers.dicom.editing.elements import PIXEL_DATA, Element, Item, Span
from drivers.dicom.editing.file import DicomFile, ascii_value
from drivers.dicom.editing.selection import Attribute
from drivers.dicom.wire.parser import UNDEFINED
from drivers.dicom.wire.streams import CHUNK_BYTES
from gateway.core.documents.document_editing import Content

# Limit (DICOM): One decompressed frame. The whole pixel data is limited to 4 GiB by the standard.
# Beyond: The object is dead-lettered.
FRAME_BYTES_MAX: Final = 512 << 20
_OFFSET_TABLES: Final = frozenset({0x7FE0_0001, 0x7FE0_0002, 0x7FE0_0003})  # only for encapsulated data
_ALWAYS_LOSSY: Final = frozenset({uid.JPEGBaseline8Bit, uid.JPEGExtended12Bit})
_LOSSY_METHODS: Final[dict[str, str]] = {  # PS3.3, C.7.6.1.1.5.1
    **dict.fromkeys(_ALWAYS_LOSSY, "ISO_10918_1"),
    uid.JPEGLSNearLossless: "ISO_14495_1",
    uid.JPEG2000: "ISO_15444_1",
    uid.HTJ2K: "ISO_15444_15",
}
_DIMENSIONS: Final = {
    "rows": "Rows",
    "columns": "Columns",
    "samples_per_pixel": "SamplesPerPixel",
    "bits_allocated": "BitsAllocated",
    "bits_stored": "BitsStored",
    "pixel_representation": "PixelRepresentation",
}


def write_decompressed(source: Path, target: Path, on_frame: Callable[[], object] = lambda: None) -> None:
    """Write an object in Explicit VR Little Endian. Raises `DecompressionError` and `OSError`."""

    def chunks() -> Iterator[bytes]:
        with source.open("rb") as file:
            yield from iter(lambda: file.read(CHUNK_BYTES), b"")

    try:
        with source.open("rb") as encoded, target.open("wb") as out:
            _write(DicomFile(Content(source.stat().st_size, chunks)), encoded, out, on_frame)
    except ValueError as error:  # from our own parser, whose messages contain no values
        raise DecompressionError(str(error)) from None


def _write(file: DicomFile, encoded: BinaryIO, out: BinaryIO, on_frame: Callable[[], object]) -> None:
    root, syntax = file.root, uid.UID(file.syntax)
    if not root.encoding.is_explicit:
        raise DecompressionError("its attributes are not encoded as its transfer syntax specifies")
    _check_decoder(syntax)
    _decompress_icons(root, syntax)
    pixels, frames = root.find(PIXEL_DATA), iter(list[bytes]())
    placeholder: Span | None = None
    if pixels is not None and pixels.end and isinstance(pixels.value, Span):
        encoded.seek(file.data_set_offset + pixels.value.offset)
        length, frames = _decode(root, syntax, encoded)
        placeholder = Span(pixels.value.offset, length)
        _make_native(root, pixels, placeholder)
        _mark_lossy(root, syntax)
        root.elements = [element for element in root.elements if element.tag not in _OFFSET_TABLES]
    _set(file.meta, "TransferSyntaxUID", uid.ExplicitVRLittleEndian)
    pieces = root.pieces()
    position = len(pieces) if placeholder is None else pieces.index(placeholder)
    out.write(file.header())
    out.writelines(file.stream(pieces[:position]))
    for frame in frames:
        out.write(frame)
        on_frame()
    if after := pieces[position + 1 :]:
        out.writelines(file.stream(after))


def _check_decoder(syntax: uid.UID) -> None:
    try:
        decoder = get_decoder(syntax)
    except NotImplementedError:
        name = syntax.name if syntax.is_valid else "its transfer syntax"
        raise DecompressionError(f"pydicom has no decoder for {name}") from None
    if not decoder.is_available:
        needed = "; ".join(decoder.missing_dependencies)
        raise DecompressionError(
            f"no decoder for {syntax.name} is installed: install one of these ({needed})"
        )


def _decompress_icons(root: Item, syntax: uid.UID) -> None:
    sequence = root.find(tags_by_keyword()["IconImageSequence"])
    for icon in [] if sequence is None else root.items_of(sequence):
        if (pixels := icon.find(PIXEL_DATA)) is not None and pixels.end:
            length, frames = _decode(icon, syntax, io.BytesIO(icon.load(pixels) + pixels.end))
            icon.budget.add_bytes(length)
            _make_native(icon, pixels, b"".join(frames))


def _decode(image: Item, syntax: uid.UID, encoded: BinaryIO) -> tuple[int, Iterator[bytes]]:
    """Return the length and the bytes of the decoded frames, and update the attributes that describe them."""
    options: dict[str, Any] = {name: _number(image, keyword) for name, keyword in _DIMENSIONS.items()}
    count, bits = _number(image, "NumberOfFrames", default=1) or 1, options["bits_allocated"]
    if bits not in {8, 16, 32}:
        raise DecompressionError(f"found BitsAllocated {bits}, expected 8, 16 or 32")
    frame_bytes = options["rows"] * options["columns"] * options["samples_per_pixel"] * bits // 8
    if frame_bytes > FRAME_BYTES_MAX or not 0 < frame_bytes * count < UNDEFINED:
        raise DecompressionError(
            f"found {count} frames of {frame_bytes} bytes, expected at most {FRAME_BYTES_MAX >> 20} MiB "
            "each and less than 4 GiB in all"
        )
    options |= {
        "number_of_frames": count,
        "photometric_interpretation": _text(image, "PhotometricInterpretation"),
        "planar_configuration": 0,  # the compressed stream defines its own order
        "as_rgb": syntax in _ALWAYS_LOSSY,  # converting colours rounds, so lossless data keeps its own
        "correct_unused_bits": False,
    }
    decoded = _frames(syntax, encoded, options)
    first = next(decoded, None)
    if first is None:
        raise DecompressionError("its pixel data has no frames")
    _set(image, "PhotometricInterpretation", first[1])
    if options["samples_per_pixel"] > 1:
        _set(image, "PlanarConfiguration", "0")

    def checked() -> Iterator[bytes]:
        number = 0
        for number, (frame, colours) in enumerate(chain((first,), decoded), 1):
            if number > count or len(frame) != frame_bytes or colours != first[1]:
                raise DecompressionError(f"frame {number} does not match the attributes that describe it")
            yield frame
        if number < count:
            raise DecompressionError(f"found {number} frames, expected {count} as in NumberOfFrames")
        yield bytes(frame_bytes * count % 2)

    return frame_bytes * count + frame_bytes * count % 2, checked()


def _frames(syntax: uid.UID, encoded: BinaryIO, options: dict[str, Any]) -> Iterator[tuple[bytes, str]]:
    """Yield each frame with its PhotometricInterpretation."""
    decoder, number = get_decoder(syntax), 1
    try:
        for array, properties in _decode_each(syntax, encoded, options):
            frame = array.astype(f"<{array.dtype.kind}{options['bits_allocated'] // 8}", casting="safe")
            colours = str(properties["photometric_interpretation"])
            yield (
                frame.tobytes(),
                "YBR_FULL" if colours == "YBR_FULL_422" else colours,
            )  # no longer subsampled
            number += 1
    except DecompressionError:
        raise
    except Exception as error:  # a decoder can raise anything, and its message may quote the object
        if isinstance(error, OSError) and error.errno is not None:
            raise
        is_12_bit_jpeg = syntax == uid.JPEGExtended12Bit and options["bits_stored"] > 8
        if is_12_bit_jpeg and "pylibjpeg" not in decoder.available_plugins:
            raise DecompressionError(
                "no decoder for JPEG with 12 bits is installed: install pylibjpeg-libjpeg (GPL)"
            ) from None
        raise DecompressionError(
            f"frame {number} is not valid {syntax.name}, or does not match the attributes that describe it "
            f"({type(error).__name__})"
        ) from None


def _decode_each(syntax: uid.UID, encoded: BinaryIO, options: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    """Yield the array and the properties of each frame, after checking the size that its own header gives."""
    decoder = get_decoder(syntax)
    # pydicom would try GDCM first, which copies each frame into a string of up to twice its size.
    is_openjpeg = syntax in uid.JPEG2000TransferSyntaxes and "pylibjpeg" in decoder.available_plugins
    size = FrameSize(*(options[key] for key in ("rows", "columns", "samples_per_pixel", "bits_allocated")))
    one_frame: dict[str, Any] = options | {"number_of_frames": 1}
    for number, frame in enumerate(generate_frames(encoded, number_of_frames=options["number_of_frames"]), 1):
        if found := mismatch(frame, syntax, size):
            raise DecompressionError(f"found {found} in frame {number}, expected {size} as in its attributes")
        yield from decoder.iter_array(
            encapsulate([frame]),
            decoding_plugin="pylibjpeg" if is_openjpeg else "",
            **one_frame,
        )


def _make_native(image: Item, pixels: Element, value: bytes | Span) -> None:
    pixels.vr = "OW" if _number(image, "BitsAllocated") > 8 else "OB"
    length = value.length if isinstance(value, Span) else len(value)
    pixels.header = pixels.header[:4] + struct.pack("<2sxxI", pixels.vr.encode(), length)
    pixels.value, pixels.end = value, b""


def _mark_lossy(image: Item, syntax: str) -> None:
    """Record a lossy compression, which the transfer syntax no longer shows (PS3.3, C.7.6.1.1.5).

    Some syntaxes also allow lossless compression. For these, an object that states so is believed.
    """
    is_lossless = syntax not in _ALWAYS_LOSSY and _text(image, "LossyImageCompression") == "00"
    if syntax in _LOSSY_METHODS and not is_lossless:
        _set(image, "LossyImageCompression", "01")
        if not _text(image, "LossyImageCompressionMethod"):
            _set(image, "LossyImageCompressionMethod", _LOSSY_METHODS[syntax])


def _text(image: Item, keyword: str) -> str:
    return ascii_value(image, tags_by_keyword()[keyword])


def _number(image: Item, keyword: str, *, default: int | None = None) -> int:
    element = image.find(tags_by_keyword()[keyword])
    if element is not None:
        codec = Attribute(image, element).codec()
        text = "".join(codec.decode(value) for value in codec.split(image.load(element))[:1])
        if text.removeprefix("+").isdecimal():
            return int(text)
    if default is None:
        raise DecompressionError(f"found no valid {keyword}, expected it in an image")
    return default


def _set(item: Item, keyword: str, text: str) -> None:
    tag = tags_by_keyword()[keyword]
    element = item.find(tag) or item.add(tag, definition_of(tag).vr)
    codec = Attribute(item, element).codec()
    item.store(element, codec.join([codec.encode(text)]))


def main() -> None:
    """Handle the requests of a `Decompressor`, whose socket is the standard input."""
    logging.disable()
    warnings.simplefilter("ignore")
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a core dump would contain patient data
    channel = socket.socket(fileno=0)
    while request := channel.recv(MESSAGE_BYTES_MAX):
        source, target = map(Path, json.loads(request))
        result: dict[str, object] = {}
        try:
            write_decompressed(source, target, lambda: channel.send(b"frame"))
        except DecompressionError as error:
            result = {"refused": str(error)}
        except OSError as error:
            target.unlink(missing_ok=True)  # the DICOM process may be gone
            result = {"errno": error.errno}
        channel.send(json.dumps(result).encode())


if __name__ == "__main__":
    main()
