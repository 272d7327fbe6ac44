"""The DICOM document type for the document routing engine. See `core/documents/document.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Final

from drivers.dicom.attribute_paths import parse_attribute_path
from drivers.dicom.matching import INDEXED
from drivers.dicom.nodes import Node, compile_nodes, to_iso, value_of
from drivers.dicom.values import encode_element, populated_values
from drivers.dicom.wire.attributes import Attribute
from drivers.dicom.wire.dataset import CHARACTER_SET, TRANSFER_SYNTAX, DataSet, UnreadableError, read
from drivers.dicom.wire.parser import MAGIC, PREAMBLE_BYTES
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.documents.document import ABSENT, Absent, Leaf, Select, ShownPart
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OutlineNode
from gateway.core.documents.document_values import PopulatedValue
from gateway.core.errors import FoundExpectedError

if TYPE_CHECKING:
    from drivers.dicom.editing.paths import Path
    from drivers.dicom.editing.shared_items import SharedItems
    from gateway.core.documents.document_editing import Draft, PathUse
    from gateway.core.documents.document_subjects import Subject

EXPLICIT: Final = "1.2.840.10008.1.2.1"


class DicomDocuments:
    """The `DocumentKind` for DICOM objects."""

    indexed_paths: Final = INDEXED
    head_bytes: Final = 1 << 20  # usually holds all attributes; see `Head` for the rest
    time_format: Final = ("compact", 6)  # for edits: DT has six digits after the second
    zone_path: Final = "TimezoneOffsetFromUTC"  # default for all times in the object (PS3.3, C.12.1.1.8)

    def __init__(self) -> None:
        self._modality: Final = self.select("Modality")
        self._class: Final = self.select("SOPClassUID")
        self._station: Final = self.select("StationName")

    def parts(self, data: bytes, each: str) -> Sequence[DataSet]:
        """Return the object as a single part. Raises ValueError if `each` is given."""
        if each:
            raise FoundExpectedError(f"each: {each}", "none: a DICOM object has only one part")
        return [read(data)]

    def split(self, data: bytes) -> Sequence[bytes]:
        """Return the data unchanged, because a file holds exactly one object."""
        return [data]

    def look(self, data: bytes) -> DataSet:
        """Parse the object's attributes with `wire.dataset.read`."""
        return read(data)

    def title(self, part: DataSet) -> str:
        """Return a display title such as `CT from SCANNER2`."""
        try:
            if self._class(part) == PROCEDURE_STEP:
                return "procedure step"
            modality, station = self._modality(part), self._station(part)
        except UnreadableError:
            return "object with unreadable attributes"
        return f"{modality if isinstance(modality, str) else 'object'}" + (
            f" from {station}" if isinstance(station, str) else ""
        )

    def subjects(self, data: bytes) -> Sequence[Subject]:
        """Return the image or procedure step with its patient. See `SubjectKind`."""
        from drivers.dicom.subjects import read_subjects

        return read_subjects(data)

    def subjects_of_fields(self, fields: Mapping[str, str]) -> Sequence[Subject] | None:
        """Return the same from the indexed attributes. See `FieldSubjectKind`."""
        from drivers.dicom.subjects import subjects_of_fields

        return subjects_of_fields(fields)

    def readable(self, data: bytes) -> Sequence[ShownPart]:
        """Return all attributes except pixel data for display. A child process looks up their names."""
        from drivers.dicom.description import describe_attributes

        return describe_attributes(data)

    def outline(self, content: Content) -> tuple[OutlineNode, ...]:
        """Return all attributes, from a child process. See `OutlinedKind.outline`."""
        from drivers.dicom.description import outline_object

        return outline_object(content)

    def select(self, path: str) -> Select:
        """Compile a selector for an attribute path such as `Modality`, `(0010,0020)` or `ImageType[2]`."""
        (tag, vr), number = parse_attribute_path(path)

        def find(part: DataSet) -> Leaf | Absent:
            values = part.values(tag, vr)
            if len(values) < number or values[number - 1] == "":
                return ABSENT
            value = values[number - 1]
            return Decimal(repr(value)) if isinstance(value, float) else value

        return find

    def parse_nodes(self, data: bytes, each: str) -> Sequence[Node]:
        """Return the root node of the object. See `NodeKind.parse_nodes`."""
        return [Node(part) for part in self.parts(data, each)]

    def nodes(self, path: str) -> Callable[[Node], Sequence[Node]]:
        """Compile a path into a function that selects nodes. See `NodeKind.nodes`."""
        return compile_nodes(path)

    def value(self, node: Node) -> Leaf | Absent:
        """Return the value of a node, or `ABSENT`."""
        return value_of(node)

    def values(self, data: bytes) -> Iterable[PopulatedValue]:
        """Return the object's populated values. See `ListingKind.values`."""
        return populated_values(data)

    def example(self, texts: Mapping[str, str]) -> bytes:
        """Build an example object with these attributes and no pixel data, in explicit VR little endian."""
        attributes = {parse_attribute_path(path)[0]: str(text) for path, text in texts.items()}
        attributes[Attribute(CHARACTER_SET, "CS")] = "ISO_IR 192"
        syntax = _element(Attribute(TRANSFER_SYNTAX, "UI"), EXPLICIT)
        body = b"".join(_element(attribute, attributes[attribute]) for attribute in sorted(attributes))
        return bytes(PREAMBLE_BYTES) + MAGIC + syntax + body

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """Raise ValueError, because maps can read DICOM objects but not create them."""
        raise FoundExpectedError(", ".join(paths), "another type: maps cannot create DICOM objects")

    def edit_path(self, path: str, use: PathUse, *, each: str = "") -> Path:
        """Compile a path of an edit. See `EditableKind.edit_path`."""
        from drivers.dicom.editing.paths import compile_path

        return compile_path(path, use, each=each)

    def check_text(self, path: Path, text: str) -> None:
        """Check a text against the VR and multiplicity of a standard attribute. Raises ValueError."""
        from drivers.dicom.editing.draft import check_text

        check_text(path, text)

    def check_copy(self, target: Path, source: Path) -> None:
        """Check that the wildcards of a copy can be paired. See `CopyCheckingKind`."""
        from drivers.dicom.editing.paths import paired_steps

        paired_steps(target, source)

    def all_occurrences(
        self,
        condition: Path,
        targets: Sequence[Path],
        *,
        replaced: Sequence[Path],  # noqa: ARG002 - every action reaches the same items
        has_each: bool,  # noqa: ARG002 - paths within `each` are relative
    ) -> SharedItems | None:
        """Return the items that must agree on a condition. See `RepeatingKind`."""
        from drivers.dicom.editing.shared_items import shared_items

        return shared_items(condition, targets)

    def selection_warning(self, condition: Path, target: Path) -> tuple[str, str] | None:
        """Warn of one decision for several items. See `RepeatingKind`."""
        from drivers.dicom.editing.shared_items import shared_items

        if shared_items(condition, [target]) is None:
            return None
        return (
            "a condition on several items in a step that changes them all, which fails if only some match",
            "`each`, such as `each: OtherPatientIDsSequence`, with paths that start with a dot",
        )

    def check_character_set(self, name: str) -> None:
        """Check that a name is a value of SpecificCharacterSet. Raises ValueError."""
        from drivers.dicom.editing.values import check_character_set

        check_character_set(name)

    def draft(self, content: Content) -> Draft:
        """Start to edit an object. Blocks while it reads the whole file once."""
        from drivers.dicom.editing.draft import DicomDraft

        return DicomDraft(content)

    def time_from(self, text: str) -> str:
        """Convert a DA or DT value, such as 20260131 or 20260131080500+0100, to ISO 8601."""
        return to_iso(text)

    def time_to(self, text: str) -> str:
        """Raise ValueError, because maps cannot create DICOM objects."""
        raise FoundExpectedError(
            f"a time of {len(text)} characters", "none: maps cannot create DICOM objects"
        )


def _element(attribute: Attribute, text: str) -> bytes:
    """Encode a data element with explicit VR (PS3.5, 7.1.2)."""
    vr = attribute.vr[:2] or "LO"
    if attribute.vr == "US or SS" and text.startswith("-"):
        vr = "SS"
    return encode_element(attribute.tag, vr, text.split("\\"))


KIND: Final = DicomDocuments()
