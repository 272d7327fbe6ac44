"""HL7 v2 messages as a document kind for the translation engine. See `core/documents/document.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from drivers.hl7 import body
from drivers.hl7.admissions import AdmissionReader
from drivers.hl7.editing import paths as edit_paths
from drivers.hl7.editing.coding import target_coding
from drivers.hl7.editing.new_segments import NewSegment, compile_segment
from drivers.hl7.editing.segments import Hl7SegmentDraft
from drivers.hl7.nodes import Node, compile_nodes, input_of, populated_inputs, root_node, value_of
from drivers.hl7.orders import OrderReader
from drivers.hl7.patient_changes import read_patient_changes
from drivers.hl7.subjects import read_subjects
from drivers.hl7.values import populated_values
from drivers.hl7.wire import timestamps
from drivers.hl7.wire.batches import split, split_chunks
from drivers.hl7.wire.blocks import BLOCK_BYTES, with_short_fields
from drivers.hl7.wire.field_names import FIELDS, SEGMENTS
from drivers.hl7.wire.header import build_header
from drivers.hl7.wire.message import (
    DEFAULT,
    DELIMITER_FIELDS,
    END,
    NULL,
    Message,
    escape,
    lookup_codec,
    parse,
    unescape,
)
from drivers.hl7.wire.path import FieldPath, parse_path, parse_wildcard_path
from drivers.hl7.wire.segment_names import reportable_name
from gateway.core.documents.document import (
    ABSENT,
    Absent,
    DocumentTooLargeError,
    Leaf,
    Select,
    ShownField,
    ShownPart,
    SingleDocumentError,
)
from gateway.core.documents.document_editing import Content, PathUse, SegmentUse, TextTemplate
from gateway.core.documents.document_outline import OutlineNode, check_outline_size
from gateway.core.documents.document_subjects import Subject
from gateway.core.documents.document_values import PopulatedValue
from gateway.core.documents.orders import OrderedStep, PatientChange
from gateway.core.documents.patients import Admission
from gateway.core.errors import FoundExpectedError

CHARACTER_SET: Final = "MSH-18"
# Limit (HL7): Segments that a map's `each` selects, times the number of segment types in the message.
# Beyond: The message is dead-lettered.
PART_SEGMENTS_MAX: Final = 2_000_000


def outline_message(content: Content) -> tuple[OutlineNode, ...]:
    """Return each segment with its non-empty fields, as they are written: with delimiters and escapes."""
    check_outline_size(size_bytes=content.size_bytes)
    segments = parse(b"".join(content.chunks()), is_lenient=True).segments
    check_outline_size(fields=sum(len(segment) - segment.count("") for segment in segments))
    totals, seen = Counter(segment[0] for segment in segments), Counter[str]()
    nodes = []
    for title, *texts in segments:
        seen[title] += 1
        names = FIELDS.get(title, [])
        fields = tuple(
            OutlineNode(str(number), f"-{number}", text, names[number - 1] if number <= len(names) else "")
            for number, text in enumerate(texts, 1)
            if text
        )
        step = f"{title}[{seen[title]}]" if totals[title] > 1 else title
        nodes.append(OutlineNode(title, step, name=SEGMENTS.get(title, ""), children=fields))
    return tuple(nodes)


class Part(NamedTuple):
    """A position in a message, with the most recent segment of each name up to that position."""

    segments: Mapping[str, tuple[str, ...]] | None  # None means the first segment of each name
    message: Message

    def segment(self, name: str) -> tuple[str, ...]:
        """Return the segment with this name that applies at this position, or an empty tuple."""
        return self.message.first(name) if self.segments is None else self.segments.get(name, ())


class Hl7Documents:
    """The HL7 v2 document kind.

    Implements `DocumentKind` and its extensions for attachments, wildcards, bodies, conversions and edits.
    """

    conversions: Final = body.CONVERSIONS
    time_format: Final = ("compact", 4)  # for edits: DTM has four digits after the second
    zone_path: Final = "MSH-7"  # its offset is the default for the whole message
    admissions_where: Final = MappingProxyType({"MSH-9.1": "ADT"})

    def parts(self, data: bytes, each: str) -> Sequence[Part]:
        """Return one part for each segment named `each`, with the segments before it.

        An empty `each` gives a single part with the first segment of each name.
        """
        message = parse(data)
        if not each:
            return [Part(None, message)]
        latest: dict[str, tuple[str, ...]] = {}
        result: list[Part] = []
        for segment in message.segments:
            latest[segment[0]] = segment
            if segment[0] == each:
                result.append(Part(dict(latest), message))
                if len(result) * len(latest) > PART_SEGMENTS_MAX:
                    raise DocumentTooLargeError(
                        f"found more than {len(result)} {each} segments and {len(latest)} segment types, "
                        f"expected a product of at most {PART_SEGMENTS_MAX}"
                    )
        return result

    def split(self, data: bytes) -> Sequence[bytes]:
        """Split a batch into messages. See `wire.batches.split`."""
        return split(data) or [data]

    def split_chunks(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Split a stream of chunks into messages. See `StreamingKind.split_chunks`."""
        if not (yield from split_chunks(chunks)):
            raise SingleDocumentError  # its byte order mark must stay with it

    def look(self, data: bytes) -> Part:
        """Parse a message leniently as a single part. Raises ValueError if there are several messages."""
        message = parse(data, is_lenient=True)
        if (count := message.count("MSH")) > 1:
            raise FoundExpectedError(f"{count} messages", "one per document")
        return Part(None, message)

    def without_attachments(self, data: bytes) -> bytes:
        """Return the message with its long fields shortened. See `AttachingKind.without_attachments`."""
        return with_short_fields(data)

    def title(self, part: Part) -> str:
        """Return the title of a message. See `MessageHeader.title`."""
        message = part.message
        return build_header(message.first("MSH"), message.delimiters).title(message.codec)

    def readable(self, data: bytes) -> Sequence[ShownPart]:
        """Return all segments with their non-empty fields, for display. See `ReadableKind.readable`."""
        message = parse(data, is_lenient=True)
        delimiters, codec = message.delimiters, message.codec
        separators = {delimiters.component, delimiters.repetition, delimiters.subcomponent}

        def shown(text: str) -> str:
            """Unescape a field unless it has parts, where an unescaped delimiter would look
            like a real one.
            """
            return text if separators.intersection(text) else unescape(text, delimiters, codec)

        result = []
        for segment in message.segments:
            title, names = segment[0], FIELDS.get(segment[0], [])
            fields = [
                ShownField(
                    f"{title}-{number}",
                    text if title == "MSH" and number in DELIMITER_FIELDS else shown(text),
                    names[number - 1] if number <= len(names) else "",
                )
                for number, text in enumerate(segment)
                if number and text
            ]
            result.append(ShownPart(tuple(fields), title, SEGMENTS.get(title, "")))
        return result

    def outline(self, content: Content) -> tuple[OutlineNode, ...]:
        """Return the segments and fields as they are written. See `OutlinedKind.outline`."""
        return outline_message(content)

    def values(self, data: bytes) -> Iterator[PopulatedValue]:
        """Yield the populated values of a message. See `ListingKind.values`."""
        return populated_values(data)

    def segment_names(self, data: bytes) -> Iterator[str]:
        """Yield the kind of each segment. See `SegmentListingKind.segment_names`."""
        for name, *_ in parse(data, is_lenient=True).segments[1:]:
            if name != "RGS":  # it only groups the resources of an appointment
                yield reportable_name(name)

    def select(self, path: str) -> Select:
        """Compile a field path such as `PID-5.1`.

        The selector returns a string, or None for a deleted value (two quotation marks).
        """
        return self._select(parse_path(path))

    def select_all(self, path: str) -> Callable[[Part], Iterator[Leaf | Absent]]:
        """Compile a wildcard path that yields one value per segment or repetition, even an empty one.

        See `WildcardKind.select_all`.
        """
        first, is_any_segment, is_any_repetition = parse_wildcard_path(path)
        name, field, number = first.segment, first.field, first.occurrence or 1
        select = self._select(first._replace(occurrence=None))
        is_split = is_any_repetition and not (name == "MSH" and field in DELIMITER_FIELDS)

        def find(part: Part) -> Iterator[Leaf | Absent]:
            message = part.message
            segments = [candidate for candidate in message.segments if candidate[0] == name]
            for segment in segments if is_any_segment else segments[number - 1 : number]:
                text = segment[field] if field < len(segment) else ""
                before = ("",) * field
                for repetition in text.split(message.delimiters.repetition) if is_split else (text,):
                    yield select(Part({name: (*before, repetition)}, message))

        return find

    def _select(self, path: FieldPath) -> Select:
        name, field, repetition, component, subcomponent, occurrence = path
        is_delimiter_field = name == "MSH" and field in DELIMITER_FIELDS
        is_first = (repetition, component, subcomponent) == (1, 1, 1)

        def find(part: Part) -> Leaf | Absent:
            if occurrence is None:
                segment = part.segment(name)
            else:
                alike = (candidate for candidate in part.message.segments if candidate[0] == name)
                segment = next(islice(alike, occurrence - 1, None), ())
            if len(segment) <= field:
                return ABSENT
            text = segment[field]
            if is_delimiter_field or not text:
                return text or ABSENT
            if is_first and len(text) < BLOCK_BYTES and text.isalnum():
                # it contains no delimiters or escape sequences
                return text
            delimiters = part.message.delimiters
            for delimiter, number in (
                (delimiters.repetition, repetition),
                (delimiters.component, component),
                (delimiters.subcomponent, subcomponent),
            ):
                if delimiter in text:
                    parts = text.split(delimiter)
                    if len(parts) < number:
                        return ABSENT
                    text = parts[number - 1]
                elif number > 1:
                    return ABSENT
            text = text.rstrip(" ")  # trailing spaces are optional: chapter 2A, ST
            if not text:
                return ABSENT
            return None if text == NULL else unescape(text, delimiters, part.message.codec)

        return find

    def parse_nodes(self, data: bytes, each: str) -> Sequence[Node]:
        """Return a node for each segment named `each`, or one for the whole message.

        See `NodeKind.parse_nodes`.
        """
        root = root_node(parse(data))
        return compile_nodes(f"{each}[*]")(root) if each else [root]

    def nodes(self, path: str) -> Callable[[Node], Sequence[Node]]:
        """Compile a node path (see `NodeKind.nodes`). `groups.py` defines which segments belong together."""
        return compile_nodes(path)

    # Maps call these for every node, so they are not wrapped in methods. See `NodeKind` and `SparseKind`.
    value = staticmethod(value_of)
    populated = staticmethod(populated_inputs)
    input_of = staticmethod(input_of)

    def write_body(self, template: Any) -> Callable[[Any], bytes]:
        """Return the writer for a template that lists segments in order. See `body.py`."""
        return body.writer(template)

    def admissions(self, data: bytes) -> Sequence[Admission]:
        """Return the admission events in a message. See `AdmissionKind.admissions`."""
        return AdmissionReader(self, Part).read(data)

    def orders(self, data: bytes) -> Sequence[OrderedStep]:
        """Return the order steps in a message. See `OrderKind.orders`."""
        return OrderReader(self, Part).read(data)

    def patient_changes(self, data: bytes) -> Sequence[PatientChange]:
        """Return the updates, merges and moves in a message. See `PatientChangeKind.patient_changes`."""
        return list(read_patient_changes(self.look(data).message, Part))

    def subjects(self, data: bytes) -> Sequence[Subject]:
        """Return what a message is about. See `SubjectKind.subjects`."""
        return read_subjects(data)

    def may_merge(self, data: bytes) -> bool:
        """Return whether the message may have an MRG segment. See `MergingKind.may_merge`."""
        return b"MRG" in data or b"\0" in data  # UTF-16 and UTF-32 have zero bytes

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """Return a writer for these field paths. Segments appear in the order of first mention, MSH first.

        `OBX[2]-5` refers to a second OBX.
        """
        field_paths = [parse_path(path) for path in paths]
        for path, field_path in zip(paths, field_paths, strict=True):
            if field_path.segment == "MSH" and field_path.field in DELIMITER_FIELDS:
                raise FoundExpectedError(
                    f"{path}, which is generated automatically", "MSH fields from 3 upwards"
                )
        names = list(
            dict.fromkeys(
                [
                    ("MSH", 1),
                    *((field_path.segment, field_path.occurrence or 1) for field_path in field_paths),
                ]
            )
        )

        def make(values: Sequence[Leaf | Absent]) -> bytes:
            texts = {field_path: _text(value) for field_path, value in zip(field_paths, values, strict=True)}
            codec = lookup_codec(texts.get(parse_path(CHARACTER_SET), ""))
            segments = [_segment(*name, texts) for name in names]
            message = "".join(segment + END for segment in segments if segment)
            try:
                return message.encode(codec)
            except UnicodeEncodeError:
                raise ValueError(
                    f"{CHARACTER_SET}: expected a character set that can encode all characters of the message"
                ) from None

        return make

    def edit_path(self, path: str, use: PathUse, *, each: str = "") -> edit_paths.Path:
        """Compile a path of an edit step. See `EditableKind.edit_path`."""
        return edit_paths.compile_path(path, use, each)

    def check_text(self, path: edit_paths.Path, text: str) -> None:
        """Check a text for a field that holds a number or a time. See `EditableKind.check_text`."""
        edit_paths.check_text(path, text)

    def all_occurrences(
        self,
        condition: edit_paths.Path,
        targets: Sequence[edit_paths.Path],
        *,
        replaced: Sequence[edit_paths.Path],
        has_each: bool,
    ) -> edit_paths.Path | None:
        """Widen a condition to the segments that a step changes. See `RepeatingKind.all_occurrences`."""
        return edit_paths.all_occurrences(condition, targets, replaced=replaced, has_each=has_each)

    def selection_warning(
        self, condition: edit_paths.Path, target: edit_paths.Path
    ) -> tuple[str, str] | None:
        """Compare a condition with a target. See `RepeatingKind.selection_warning`."""
        return edit_paths.selection_warning(condition, target)

    def segment_path(self, path: str, use: SegmentUse, *, each: str) -> edit_paths.Path | None:
        """Compile a path of a step for whole segments. See `SegmentedKind.segment_path`."""
        return edit_paths.segment_path(path, use, each)

    def segment_template(self, template: TextTemplate) -> NewSegment:
        """Compile a new segment. See `SegmentedKind.segment_template`."""
        return compile_segment(template)

    def text_warning(self, text: str) -> tuple[str, str] | None:
        """Warn about delimiters in a text. See `EscapingKind.text_warning`."""
        return edit_paths.text_warning(text)

    def check_character_set(self, name: str) -> None:
        """Check a value for MSH-18. See `EditableKind.check_character_set`."""
        target_coding(name)

    def draft(self, content: Content) -> Hl7SegmentDraft:
        """Start to edit a message. See `EditableKind.draft`."""
        return Hl7SegmentDraft(content)

    def time_from(self, text: str) -> str:
        """Convert an HL7 timestamp to ISO 8601."""
        return timestamps.to_iso(text)

    def time_to(self, text: str) -> str:
        """Convert an ISO 8601 time to an HL7 timestamp."""
        return timestamps.from_iso(text)


def _text(value: Leaf | Absent) -> str:
    if value is ABSENT:
        return ""
    if value is None:
        return NULL
    return escape(str(value) if not isinstance(value, bool) else "Y" if value else "N")


def _segment(name: str, occurrence: int, texts: Mapping[FieldPath, str]) -> str:
    segment_texts = {
        field_path: text
        for field_path, text in texts.items()
        if (field_path.segment, field_path.occurrence or 1) == (name, occurrence) and text
    }
    fields = [
        _join_field(
            {field_path: text for field_path, text in segment_texts.items() if field_path.field == number},
            (("repetition", DEFAULT.repetition), ("component", DEFAULT.component),
             ("subcomponent", DEFAULT.subcomponent)),
        )
        for number in range(3 if name == "MSH" else 1, max((p.field for p in segment_texts), default=0) + 1)
    ]  # fmt: skip
    if name == "MSH":
        return DEFAULT.field.join(["MSH", DEFAULT.encoding, *fields])
    return DEFAULT.field.join([name, *fields]) if fields else ""


def _join_field(texts: Mapping[FieldPath, str], levels: Sequence[tuple[str, str]]) -> str:
    """Join the repetitions, components and subcomponents of one field."""
    if not levels:
        return next(iter(texts.values()), "")
    (level, delimiter), *deeper = levels
    count = max((getattr(field_path, level) for field_path in texts), default=0)
    return delimiter.join(
        _join_field(
            {field_path: text for field_path, text in texts.items() if getattr(field_path, level) == number},
            deeper,
        )
        for number in range(1, count + 1)
    )


KIND: Final = Hl7Documents()
