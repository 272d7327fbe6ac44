"""Parse OPC Binary type dictionaries, in which servers before OPC UA 1.04 describe their structures.

The format (Part 3, Annex C in 1.03; Part 5, Annex E in 1.04) can describe any layout. This module accepts the
layouts of Part 6, 5.2.6 to 5.2.8: plain fields, arrays, optional fields and unions. It rejects all others.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from xml.parsers import expat

from drivers.opcua.client.datatypes.custom_types import (
    BUILT_IN,
    Shape,
    StructureField,
    StructureType,
    standard_type,
)
from drivers.opcua.wire.structure_source import find_members
from drivers.opcua.wire.values import NULL_NODE_ID, BuiltInType

DEPTH_MAX: Final = 50  # maximum nesting depth of structures
_BINARY_SCHEMA: Final = "http://opcfoundation.org/BinarySchema/"
_STANDARD: Final = "http://opcfoundation.org/UA/"
_MASK_BITS: Final = 32
_ALIASES: Final = {
    "Char": BuiltInType.BYTE,
    "CharArray": BuiltInType.STRING,
    "Duration": BuiltInType.DOUBLE,
    "LocaleId": BuiltInType.STRING,
    "UtcTime": BuiltInType.DATE_TIME,
}
_ENUMERATIONS: Final = {  # by LengthInBits
    "8": BuiltInType.BYTE,
    "16": BuiltInType.UINT16,
    "32": BuiltInType.INT32,
    "64": BuiltInType.UINT64,
}


class TypeName(NamedTuple):
    """The name of a type, and the target namespace of the dictionary that defines it."""

    namespace: str
    name: str


class _Field(NamedTuple):
    name: str
    type: TypeName
    attributes: Mapping[str, str]

    @property
    def switch(self) -> str | None:
        return self.attributes.get("SwitchField")


class Declaration(NamedTuple):
    """A StructuredType, EnumeratedType or OpaqueType element."""

    element: str
    attributes: Mapping[str, str]
    fields: list[_Field]


class Dictionary(NamedTuple):
    """A parsed dictionary."""

    namespace: str
    declarations: dict[str, Declaration]


class UndefinedTypeError(ValueError):
    """A type is not defined in any of the supplied dictionaries."""


def parse_dictionary(document: bytes) -> Dictionary:
    """Parse the value of a DataTypeDictionary variable. Raises ValueError."""
    declarations: dict[str, Declaration] = {}
    root: dict[str, str] = {}
    scopes: list[tuple[dict[str, str], list[_Field]]] = [({}, [])]  # XML prefixes and fields of open elements

    def start(tag: str, attributes: dict[str, str]) -> None:
        prefixes, siblings = scopes[-1]
        if declared := {key[6:]: uri for key, uri in attributes.items() if key.split(":")[0] == "xmlns"}:
            prefixes = prefixes | declared
        element, fields = tag.rpartition(":")[2], list[_Field]()
        scopes.append((prefixes, fields))
        if element == "TypeDictionary":
            root.update(attributes)
        elif element in {"StructuredType", "EnumeratedType", "OpaqueType"}:
            attributes.setdefault("DefaultByteOrder", root.get("DefaultByteOrder", "LittleEndian"))
            declarations[attributes.get("Name", "")] = Declaration(element, attributes, fields)
        elif element == "Field":
            prefix, _, name = attributes.get("TypeName", "").partition(":")
            if not name:
                prefix, name = "", prefix
            kind = TypeName(prefixes.get(prefix, root.get("TargetNamespace", "")), name)
            siblings.append(_Field(attributes.get("Name", ""), kind, attributes))

    def reject_doctype(*_details: object) -> None:
        raise ValueError("the type dictionary has a DOCTYPE")

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    parser.EndElementHandler = lambda _tag: scopes.pop()
    parser.StartDoctypeDeclHandler = reject_doctype
    try:
        parser.Parse(document.rstrip(b"\0"), True)  # servers written in C may include the NUL terminator
    except (expat.ExpatError, LookupError) as error:
        raise ValueError(f"the type dictionary is not well-formed XML: {error}") from None
    return Dictionary(root.get("TargetNamespace", ""), declarations)


def build_structure(name: TypeName, dictionaries: Sequence[Dictionary]) -> StructureType:
    """Return the named structure, without an encoding. Raises ValueError if its layout is not supported."""
    kind = _Builder(dictionaries).kind(name, 0)
    if not isinstance(kind, StructureType):
        raise ValueError(f"the type dictionary does not define {name.name} as a structure")
    return kind


class _Builder:
    def __init__(self, dictionaries: Sequence[Dictionary]) -> None:
        self._dictionaries: Final = dictionaries
        self._structures: Final[dict[TypeName, StructureType]] = {}

    def kind(self, name: TypeName, depth: int) -> BuiltInType | StructureType:
        if name.namespace in {_BINARY_SCHEMA, _STANDARD}:
            return _standard_kind(name.name)
        if name in self._structures:
            return self._structures[name]
        if depth > DEPTH_MAX:
            raise ValueError(f"the type dictionary nests more than {DEPTH_MAX} structures")
        declaration = self._declaration(name)
        if declaration.attributes["DefaultByteOrder"] != "LittleEndian":
            raise _unsupported_error(name.name, "big-endian byte order")
        if declaration.element == "StructuredType":
            shape, fields = _layout(name.name, declaration.fields)
            structure = self._structures[name] = StructureType(name.name, NULL_NODE_ID, shape)
            for field in fields:
                rank = 1 if "LengthField" in field.attributes else -1
                is_optional = shape is Shape.WITH_OPTIONAL_FIELDS and field.switch is not None
                kind = self.kind(field.type, depth + 1)
                structure.fields.append(StructureField(field.name, kind, rank, is_optional))
            return structure
        bits = declaration.attributes.get("LengthInBits", "32")
        if declaration.element != "EnumeratedType" or bits not in _ENUMERATIONS:
            raise _unsupported_error(name.name, "an opaque type, or an enumeration of unusual size")
        is_option_set = bits == "32" and declaration.attributes.get("IsOptionSet") == "true"
        return BuiltInType.UINT32 if is_option_set else _ENUMERATIONS[bits]

    def _declaration(self, name: TypeName) -> Declaration:
        for dictionary in self._dictionaries:
            if dictionary.namespace == name.namespace and name.name in dictionary.declarations:
                return dictionary.declarations[name.name]
        raise UndefinedTypeError(f"no type dictionary defines {name.name} of {name.namespace}")


def _standard_kind(name: str) -> BuiltInType | StructureType:
    kind = _ALIASES.get(name) or BUILT_IN.get(name.upper()) or standard_type(name)
    if kind:
        return kind
    enumeration = find_members(name)
    if enumeration is None or enumeration[0]:  # option sets differ in size
        raise _unsupported_error(name, "a field cannot have this type")
    return BuiltInType.INT32


def _layout(name: str, declared: Sequence[_Field]) -> tuple[Shape, list[_Field]]:
    """Return the shape, and the fields that hold values: no mask bits, union switch or array lengths."""
    bits: dict[str, int] = {}  # positions in the encoding mask
    mask_size, fields = 0, list[_Field]()
    for field in declared:
        attributes = field.attributes
        if field.type == (_BINARY_SCHEMA, "Bit") and not fields and attributes.get("Length", "1").isdecimal():
            bits[field.name] = mask_size
            mask_size += int(attributes.get("Length", "1"))
            continue
        if attributes.keys() & {"Length", "Terminator"} or attributes.get("IsLengthInBytes") in {"true", "1"}:
            raise _unsupported_error(
                f"{name}.{field.name}", "a fixed length, a length in bytes or a terminator"
            )
        if attributes.get("SwitchOperand", "Equals") not in {"Equals", "Equal"}:
            raise _unsupported_error(f"{name}.{field.name}", "a switch that is not a test for equality")
        if "LengthField" in attributes and not (fields and _is_length_of(fields.pop(), field)):
            raise _unsupported_error(f"{name}.{field.name}", "an array that does not follow its Int32 length")
        fields.append(field)
    switched = [field for field in fields if field.switch is not None]
    if bits:
        positions = [bits.get(field.switch or "") for field in switched]
        is_inverted = any(field.attributes.get("SwitchValue", "1") != "1" for field in switched)
        if mask_size != _MASK_BITS or positions != [*range(len(switched))] or is_inverted:
            raise _unsupported_error(name, "bits that are not a 32-bit mask of its optional fields")
        return Shape.WITH_OPTIONAL_FIELDS, fields
    return (Shape.UNION, _alternatives(name, fields)) if switched else (Shape.PLAIN, fields)


def _is_length_of(length: _Field, array: _Field) -> bool:
    return (
        length.name == array.attributes["LengthField"]
        and length.type.name in {"Int32", "UInt32"}
        and length.switch in {None, array.switch}  # generators often omit the switch of the length
    )


def _alternatives(name: str, fields: Sequence[_Field]) -> list[_Field]:
    """Return the fields of a union in the order of their switch values, which count from 1."""
    switch, *alternatives = fields
    by_value = {field.attributes.get("SwitchValue"): field for field in alternatives}
    values = [str(number) for number in range(1, len(alternatives) + 1)]
    if (
        switch.type.name not in {"Int32", "UInt32"}
        or switch.switch is not None
        or by_value.keys() != set(values)
        or any(field.switch != switch.name for field in alternatives)
    ):
        raise _unsupported_error(name, "switched fields that do not form a union")
    return [by_value[value] for value in values]


def _unsupported_error(name: str, feature: str) -> ValueError:
    return ValueError(f"{name} in the type dictionary is not supported: {feature}")
