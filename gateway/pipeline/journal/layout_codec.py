"""Encodes the definitions of layouts, and maps stored definitions back to `Layout` objects.

A batch refers to its layout by a checksum of the layout's definition, which appears earlier in the same
segment. A lost definition can therefore never be mistaken for another one.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Final, NamedTuple
from zlib import crc32

import msgspec

from gateway.core.identity import NO_UIDS, Uids
from gateway.core.point import DevicePoints, Layout, Point, TemplatePoints, ValueType
from gateway.pipeline.journal.codec import LAYOUT_ID_BYTES


class _StoredPoint(Point, frozen=True, kw_only=True):
    """The stored form of a structure point. Older versions read it as a string point and skip it."""

    is_structure: bool = False

    @classmethod
    def from_point(cls, point: Point) -> Point:
        """Return the stored form of a point. Points of other types are returned unchanged."""
        if point.type is not ValueType.STRUCTURE:
            return point
        stored = cls(**msgspec.structs.asdict(point), is_structure=True)
        return msgspec.structs.replace(stored, type=ValueType.STRING)

    def to_point(self) -> Point:
        """Convert the stored form back to a `Point`."""
        fields = msgspec.structs.asdict(self)
        fields["type"] = ValueType.STRUCTURE if fields.pop("is_structure") else self.type
        return Point(**fields)


class _StoredLayout(msgspec.Struct, array_like=True, frozen=True):
    device: str
    scan: str
    attributes: tuple[tuple[str, str], ...]
    points: tuple[Point, ...]
    uids: Uids = NO_UIDS  # omitted when empty; older versions ignore it


class _PointName(msgspec.Struct, gc=False):
    device: str
    tag: str


class _LayoutNames(msgspec.Struct, array_like=True, gc=False):
    device: str
    scan: str
    attributes: msgspec.Raw
    points: list[_PointName]
    uids: Uids = NO_UIDS


class _LayoutOfStructures(msgspec.Struct, array_like=True, frozen=True):
    device: str
    scan: str
    attributes: tuple[tuple[str, str], ...]
    points: tuple[_StoredPoint, ...]


class _Definition(msgspec.Struct, array_like=True, frozen=True):
    config_version: str
    content: bytes  # a _StoredLayout


_STRUCTURE_MARKER: Final = b"is_structure"  # occurs in encoded layouts that have a structure point

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_layout: Final = msgspec.msgpack.Decoder(_StoredLayout).decode
_decode_names: Final = msgspec.msgpack.Decoder(_LayoutNames).decode
_decode_structures: Final = msgspec.msgpack.Decoder(_LayoutOfStructures).decode
_decode_definition: Final = msgspec.msgpack.Decoder(_Definition).decode


def layout_content(layout: Layout) -> bytes:
    """Return a canonical encoding of a layout, which is equal only for equivalent layouts."""
    attributes = tuple(sorted(layout.attributes.items()))
    if isinstance(layout.points, DevicePoints):
        points = _encode(layout.points.device).join(layout.points.shared.cached(_around_device_names))
    else:
        points = _encode(tuple(map(_StoredPoint.from_point, layout.points)))
    fields = (layout.device, layout.scan, attributes, msgspec.Raw(points))
    uids = _own_uids(layout)
    return _encode((*fields, uids) if uids else fields)


def _own_uids(layout: Layout) -> Uids:
    """Return a layout's `uid` keys without those of the device's other tags."""
    uids = layout.uids
    if not uids.tags:
        return uids
    return Uids(uids.device, {tag: uids.tags[tag] for tag in layout.index if tag in uids.tags})


def _around_device_names(points: tuple[Point, ...]) -> list[bytes]:
    """Return the encoded array of a template's points, split where a device's name belongs."""
    key, count = _encode("device"), len(points)
    pieces = [_encode([None] * count).removesuffix(_encode(None) * count)]  # the array's header
    for point in points:
        encoded = _encode(_StoredPoint.from_point(point))
        if point.device:
            pieces[-1] += encoded
        else:
            before, _, after = encoded.partition(key + _encode(""))  # `device` is the first field
            pieces[-1] += before + key
            pieces.append(after)
    return pieces


def layout_devices(content: bytes) -> tuple[str, ...]:
    """Return the names and identities of an encoded layout's devices. Raises `msgspec.DecodeError`."""
    layout = _decode_names(content)
    names = [point.device for point in layout.points]
    return tuple(dict.fromkeys([*names, layout.uids.device] if layout.uids.device else names))


def layout_identities(content: bytes) -> frozenset[str]:
    """Return the identities of an encoded layout's points. Raises `msgspec.DecodeError`."""
    layout = _decode_names(content)
    return frozenset([layout.uids.identity(point.device, point.tag) for point in layout.points])


def encode_definition(content: bytes, config_version: str) -> tuple[bytes, bytes]:
    """Return the layout ID and the body of a layout definition record."""
    definition = _encode(_Definition(config_version, content))
    layout_id = crc32(definition).to_bytes(LAYOUT_ID_BYTES, "little")
    return layout_id, layout_id + definition


def decode_definition(body: bytes) -> tuple[bytes, bytes, str]:
    """Return the layout ID, content and configuration version of a layout definition record."""
    definition = _decode_definition(memoryview(body)[LAYOUT_ID_BYTES:])
    return body[:LAYOUT_ID_BYTES], definition.content, definition.config_version


RECONSTRUCTED_MAX: Final = 1024
"""Cache size for layouts that are no longer configured. Evicted ones are rebuilt when needed."""


class _Content(NamedTuple):
    """The content hash of a layout, valid while its points, attributes and uids are the same objects."""

    points: object
    attributes: object
    uids: object
    key: bytes


def _key(content: bytes) -> bytes:
    """Return the hash that replaces a layout's content as a key, to save memory."""
    return sha256(content).digest()


class Layouts:
    """Maps stored layouts to their live objects, and other layouts to one reconstructed
    object per content.
    """

    def __init__(self) -> None:
        self._live: dict[bytes, Layout] = {}
        self._used: set[bytes] = set()  # keys of the configured layouts
        self._contents: dict[Layout, _Content] = {}
        self._reconstructed: OrderedDict[bytes, Layout] = OrderedDict()
        # shared points and first layout, by the points of a template
        self._templates: dict[tuple[Point, ...], tuple[tuple[Point, ...], Layout]] = {}
        self.evicted = 0  # number of reconstructed layouts evicted

    @property
    def cached_count(self) -> int:
        """Number of reconstructed layouts in memory, at most `RECONSTRUCTED_MAX`."""
        return len(self._reconstructed)

    def use(self, layouts: Iterable[Layout]) -> list[Layout]:
        """Set the configured layouts, and return those whose content `show_as` has changed.

        Those of the previous configuration may then be evicted.
        """
        changed = []
        used = {self._register_content(layout).key for layout in layouts}
        for key in self._used - used:
            layout = self._live.pop(key)
            if self._contents[layout].key == key:
                self._cache(key, layout)
                del self._contents[layout]
            else:  # the object no longer describes what was stored under this key
                self._reconstructed.pop(key, None)
                changed.append(layout)
        self._used = used
        for layout in self._contents.keys() - self._live.values():  # replaced by an equal layout
            del self._contents[layout]
        return changed

    def register(self, layout: Layout) -> tuple[bytes, bytes]:
        """Register the object to return for stored layouts with the same content.

        Return that content and its SHA-256 digest.
        """
        return layout_content(layout), self._register_content(layout).key

    def _register_content(self, layout: Layout) -> _Content:
        content = self._contents.get(layout)
        if (
            content is None
            or content.points is not layout.points
            or content.attributes is not layout.attributes
            or content.uids is not layout.uids
        ):
            content = _Content(layout.points, layout.attributes, layout.uids, _key(layout_content(layout)))
            self._contents[layout] = content
        self._live[content.key] = layout
        return content

    def get(self, content: bytes) -> Layout:
        """Return the live layout with this content, or else a reconstructed one.

        Raises `msgspec.DecodeError`.
        """
        key = _key(content)
        layout = self._live.get(key) or self._reconstructed.get(key)
        if layout is None:
            stored, points = _decode_layout(content), None
            if _STRUCTURE_MARKER in content:
                points = [point.to_point() for point in _decode_structures(content).points]
            layout = self._cache(key, self._reconstruct(stored, points or stored.points))
        return layout

    def _reconstruct(self, stored: _StoredLayout, points: Sequence[Point]) -> Layout:
        """Reconstruct a layout. Devices of the same template share their points."""
        device = stored.device
        attributes = dict(stored.attributes)
        if any([point.device != device for point in points]):  # noqa: C419 - a list is quicker
            return Layout(
                device=device, scan=stored.scan, points=points, attributes=attributes, uids=stored.uids
            )
        bare = tuple([msgspec.structs.replace(point, device="") for point in points])
        if len(self._templates) > RECONSTRUCTED_MAX:
            self._templates.clear()
        of_template, like = self._templates.get(bare, (bare, None))
        layout = Layout(
            device=device,
            scan=stored.scan,
            points=TemplatePoints(device, of_template),
            attributes=attributes,
            like=like,
            uids=stored.uids,
        )
        self._templates.setdefault(bare, (bare, layout))
        return layout

    def _cache(self, key: bytes, layout: Layout) -> Layout:
        cached = self._reconstructed.setdefault(key, layout)
        if len(self._reconstructed) > RECONSTRUCTED_MAX:
            self._reconstructed.popitem(last=False)
            self.evicted += 1
        return cached
