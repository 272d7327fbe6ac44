"""Prepares objects for DICOMweb: their metadata, frames and bulk data, and converted or de-identified copies.

The gateway streams the results from files, so that no value passes through the channel.
"""

from __future__ import annotations

import base64
import itertools
import struct
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from pynetdicom.dsutils import split_dataset

from drivers.dicom.child.anonymising.clean_copy import UNDEFINED, CannotDeidentifyError, write_clean_copy
from drivers.dicom.child.anonymising.pseudonyms import Pseudonyms
from drivers.dicom.child.channel import Message
from drivers.dicom.child.conversion import ConversionError, write_converted
from drivers.dicom.child.decompressor import DecoderEndedError, DecompressionError, Decompressor
from drivers.dicom.child.element_walk import PIXEL_DATA, ElementWalk, Located, Mark, Span
from drivers.dicom.child.negotiation import UNCOMPRESSED
from drivers.dicom.wire.character_sets import initial_codec
from drivers.dicom.wire.dataset import CHARACTER_SET, DataSet, Element
from drivers.dicom.wire.json_model import json_attribute
from drivers.dicom.wire.parser import BIG_ENDIAN, DEFLATED

EXPLICIT: Final = "1.2.840.10008.1.2.1"
INLINE_BINARY_BYTES_MAX: Final = 1024  # a longer binary value is given as a BulkDataURI
INLINE_TEXT_BYTES_MAX: Final = 1 << 20  # the same for any other value
_BINARY: Final = frozenset({"OB", "OD", "OF", "OL", "OV", "OW", "UN"})
_PIXELS: Final = frozenset({0x7FE0_0008, 0x7FE0_0009, PIXEL_DATA})
_SAMPLES, _PHOTOMETRIC, _FRAMES, _ROWS, _COLUMNS, _BITS = (
    0x0028_0002, 0x0028_0004, 0x0028_0008, 0x0028_0010, 0x0028_0011, 0x0028_0100,
)  # fmt: skip
_FRAME_STARTS: Final = (b"\xff\xd8\xff", b"\xff\x4f\xff\x51")  # of JPEG and JPEG-LS, and of JPEG 2000


class MissingPartError(Exception):
    """The object does not have the requested frame or attribute."""


class WebJobs:
    """Runs the jobs of one DICOMweb source or destination."""

    def __init__(self) -> None:
        self._decompressor: Final = Decompressor()
        self._decoding: Final = threading.Lock()

    def close(self) -> None:
        """End the decoders' process."""
        self._decompressor.close()

    def run(self, message: Message) -> Message:
        """Handle a request with a `job`, the object's `path`, and two files that it may write: `out`, `copy`.

        - `convert` returns the `path` of the object in Explicit VR Little Endian.
        - `export` does the same if `decompress` is set, and de-identifies with the key in the folder `keys`.
        - `metadata` writes JSON to `out`.
        - `frames` and `bulk` write a JSON list to `out`, with the ranges of each part in the returned `path`.

        A failure is returned as `missing`, `unsupported`, `poison` or `error`.
        """
        path, copy, job = Path(message["path"]), Path(message["copy"]), message["job"]
        try:
            if job == "export":
                return self._export(path, message)
            if job == "metadata" and _syntax(path) == BIG_ENDIAN:
                write_converted(path, copy, EXPLICIT, needs_pixels=False)
                path = copy
            elif job == "convert" or _syntax(path) in {BIG_ENDIAN, DEFLATED}:
                path = self._explicit(path, copy)
            return {"path": str(path)} if job == "convert" else _extract(path, message)
        except MissingPartError as error:
            return {"missing": str(error)}
        except ConversionError as error:
            return {"unsupported": f"it cannot be converted: {error}"}
        except DecompressionError as error:
            return {"unsupported": f"it cannot be decompressed: {error}"}
        except CannotDeidentifyError as error:
            return {"unsupported": f"it cannot be de-identified: {error}"}
        except DecoderEndedError:
            return {"poison": "the decoder crashed while decompressing this object"}
        except OSError as error:
            if error.errno is None:  # pydicom reports a malformed file this way
                raise
            return {"error": f"{copy.parent}: {error.strerror}"}

    def _export(self, path: Path, message: Message) -> Message:
        if message["keys"]:
            try:
                pseudonyms = Pseudonyms(Path(message["keys"]))
            except ValueError as error:  # the key is corrupt
                return {"error": str(error)}
            write_clean_copy(path, Path(message["out"]), pseudonyms)
            path = Path(message["out"])
        return {"path": str(self._explicit(path, Path(message["copy"])) if message["decompress"] else path)}

    def _explicit(self, path: Path, copy: Path) -> Path:
        if (syntax := _syntax(path)) == EXPLICIT:
            return path
        if syntax in UNCOMPRESSED:
            write_converted(path, copy, EXPLICIT)
        else:
            with self._decoding:
                self._decompressor.decompress(path, copy)
        return copy


def _syntax(path: Path) -> str:
    return str(split_dataset(path)[0].get("TransferSyntaxUID", ""))


def _extract(path: Path, message: Message) -> Message:
    job, start = message["job"], split_dataset(path)[1]
    with path.open("rb") as file, Path(message["out"]).open("wb") as out:
        walk = ElementWalk(file, start)
        if job == "metadata":
            out.writelines(_metadata(walk, message["url"]))
            return {}
        if job == "frames":
            element, parts = _frames(walk, message["frames"])
        else:
            element, parts = _bulk_data(walk, tuple(message["element"]))
        out.write(msgspec.json.encode(parts))
    return {"path": str(path), "syntax": _syntax(path) if element.length == UNDEFINED else EXPLICIT}


def _metadata(walk: ElementWalk, url: str) -> Iterator[bytes]:
    """Yield the object in the JSON model, without group lengths (PS3.18, F.2.2)."""
    codecs, comma = ["ascii"], b""
    yield b"{"
    for event in walk.elements():
        if event is Mark.ITEM:
            codecs.append(codecs[-1])
            yield comma + b"{"
        elif event is Mark.ITEM_END:
            codecs.pop()
            yield b"}"
        elif isinstance(event, Mark):
            yield b"]}"
        elif event.vr == "SQ":
            yield b'%s"%08X":{"vr":"SQ","Value":[' % (comma, event.path[-1])
        elif (tag := event.path[-1]) & 0xFFFF == 0:
            continue
        else:
            attribute = _attribute(walk, event, codecs[-1], url)
            if tag == CHARACTER_SET:
                names = walk.read(event.offset, min(event.length, INLINE_BINARY_BYTES_MAX))
                codecs[-1] = initial_codec(names.rstrip(b"\0 ").decode("latin-1"))
                attribute = json_attribute("CS", ["ISO_IR 192"])
            yield b'%s"%08X":%s' % (comma, tag, msgspec.json.encode(attribute))
        is_opening = event is Mark.ITEM or (isinstance(event, Located) and event.vr == "SQ")
        comma = b"" if is_opening else b","
    yield b"}"


def _attribute(walk: ElementWalk, element: Located, codec: str, url: str) -> Mapping[str, object]:
    path, vr, offset, length = element
    if not length:
        return {"vr": vr}
    if path[-1] in _PIXELS or length > (INLINE_BINARY_BYTES_MAX if vr in _BINARY else INLINE_TEXT_BYTES_MAX):
        steps = (str(step) if index % 2 else f"{step:08X}" for index, step in enumerate(path))
        return {"vr": vr, "BulkDataURI": f"{url}/bulk/{'/'.join(steps)}"}
    value = walk.read(offset, length)
    if vr in _BINARY:
        return {"vr": vr, "InlineBinary": base64.b64encode(value).decode()}
    if vr == "AT":
        tags = struct.iter_unpack("<HH", value[: length // 4 * 4])
        return json_attribute(vr, [f"{group:04X}{number:04X}" for group, number in tags])
    return json_attribute(vr, DataSet({0: (vr, value)}, codec).values(0))


def _bulk_data(walk: ElementWalk, path: tuple[int, ...]) -> tuple[Located, Sequence[Sequence[Span]]]:
    for element in walk.elements():
        if isinstance(element, Located) and element.path == path and element.vr != "SQ":
            if element.length != UNDEFINED:
                return element, [[Span(element.offset, element.length)]]
            if len(path) == 1:
                return _frames(walk, None)
            return element, _encapsulated_frames(walk, element, 1)  # an icon
    raise MissingPartError("the instance has no such attribute")


def _frames(walk: ElementWalk, numbers: Sequence[int] | None) -> tuple[Located, Sequence[Sequence[Span]]]:
    """Return the pixel data element and the ranges of the frames with these numbers, or of all frames."""
    elements: dict[int, Element] = {}
    for pixels in walk.elements():
        if isinstance(pixels, Located) and len(pixels.path) == 1:
            if pixels.path[0] in _PIXELS:
                break
            if _SAMPLES <= pixels.path[0] <= _BITS and pixels.length <= INLINE_BINARY_BYTES_MAX:
                elements[pixels.path[0]] = (pixels.vr, walk.read(pixels.offset, pixels.length))
    else:
        raise MissingPartError("the instance has no pixel data")
    image = DataSet(elements, "ascii")
    count = _number(image, _FRAMES, default=1)
    if numbers and max(numbers) > count:
        raise MissingPartError(f"found the frame number {max(numbers)}, expected at most {count}")
    if pixels.length == UNDEFINED:
        frames = _encapsulated_frames(walk, pixels, count)
        return pixels, [frames[number - 1] for number in numbers] if numbers else frames
    samples = _number(image, _SAMPLES, default=1)
    if image.values(_PHOTOMETRIC) in {
        ("YBR_FULL_422",),
        ("YBR_PARTIAL_422",),
    }:  # two pixels share their chrominance
        samples = 2
    bits = _number(image, _ROWS) * _number(image, _COLUMNS) * _number(image, _BITS) * samples
    if bits % 8 and count > 1:
        raise ConversionError("its frames do not start at byte boundaries: retrieve the instance instead")
    size = -(-bits // 8)
    if size * count > pixels.length:
        raise ConversionError("its pixel data is shorter than its frames")
    return pixels, [[Span(pixels.offset + (number - 1) * size, size)] for number in numbers or ()]


def _number(image: DataSet, tag: int, default: int | None = None) -> int:
    try:
        return int((image.values(tag) or (default or "",))[0])
    except ValueError:
        raise ConversionError(f"found no number in (0028,{tag & 0xFFFF:04X}), expected one") from None


def _encapsulated_frames(walk: ElementWalk, pixels: Located, count: int) -> Sequence[Sequence[Span]]:
    """Group the fragments into frames, by the offset table or else by their first bytes (PS3.5, A.4)."""
    items = list(walk.fragments(pixels.offset))
    fragments = items[1:]
    if not fragments:
        raise ConversionError("its encapsulated pixel data is empty")
    if count == 1:
        return [fragments]
    if count == len(fragments):
        return [[fragment] for fragment in fragments]
    if items[0].length == 4 * count:
        offsets = {
            fragments[0].offset + offset for (offset,) in struct.iter_unpack("<I", walk.read(*items[0]))
        }
        starts = [index for index, fragment in enumerate(fragments) if fragment.offset in offsets]
    else:
        heads = (walk.read(fragment.offset, 4) for fragment in fragments)
        starts = [index for index, head in enumerate(heads) if head.startswith(_FRAME_STARTS)]
    if len(starts) != count or starts[0]:
        raise ConversionError("its pixel data cannot be split into frames: retrieve the instance instead")
    return [fragments[start:end] for start, end in itertools.pairwise([*starts, len(fragments)])]
