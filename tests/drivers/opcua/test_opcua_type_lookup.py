"""Looking up a structure's description in a DataTypeDefinition or a type dictionary, whichever references
exist.
"""

from __future__ import annotations

import asyncio
import datetime
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.opcua import structures
from drivers.opcua.client.datatypes.encodable import encodable
from drivers.opcua.client.datatypes.type_dictionary import TypeName, build_structure, parse_dictionary
from drivers.opcua.client.datatypes.type_finder import BROWSE_NAME, DATA_TYPE, DEFINITION, VALUE, TypeFinder
from drivers.opcua.client.datatypes.values import to_python_value, to_tag_value
from drivers.opcua.one_shot_client import ServerStatusError
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HAS_ENCODING, HAS_SUBTYPE, HIERARCHICAL
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    ExpandedNodeId,
    ExtensionObject,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core.command import Outcome
from gateway.core.point import ValueType
from tests.drivers.opcua.asyncua_server import machine
from tests.drivers.opcua.reading_client import reading

B = BuiltInType
STRUCTURE, TYPE_SYSTEM, HAS_DESCRIPTION = NodeId(0, 22), NodeId(0, 93), 39
VARIABLE, RECIPE, ENCODING, DESCRIPTION, DICTIONARY, IMPORTED = (NodeId(2, number) for number in range(1, 7))
SAMPLE = DataValue(Variant(B.EXTENSION_OBJECT, ExtensionObject(ENCODING, b"\7\0")))
STAGE = '<opc:Field Name="Stage" TypeName="opc:Int16"/>'
MASK = '<opc:Field Name="Has" TypeName="opc:Bit"/><opc:Field Name="Rest" TypeName="opc:Bit" Length="31"/>'


def document(fields: str, more: str = "", namespace: str = "urn:a") -> bytes:
    return f"""<opc:TypeDictionary xmlns:opc="http://opcfoundation.org/BinarySchema/" xmlns:b="urn:b"
        xmlns:ua="http://opcfoundation.org/UA/" xmlns:tns="{namespace}" TargetNamespace="{namespace}">
        <opc:StructuredType Name="Recipe">{fields}</opc:StructuredType>
        {more}</opc:TypeDictionary>\0""".encode()


@pytest.mark.parametrize(
    ("fields", "more", "octets", "value"),
    [
        (
            """<opc:Field Name="N" TypeName="opc:Int32"/>
            <opc:Field Name="A" TypeName="tns:Recipe" LengthField="N"/>
            <opc:Field Name="Mode" TypeName="tns:Mode"/>""",
            '<opc:EnumeratedType Name="Mode" LengthInBits="32"/>',
            "01000000 00000000 02000000 03000000",
            {"A": [{"A": [], "Mode": 2}], "Mode": 3},
        ),
        (
            MASK + '<opc:Field Name="A" TypeName="opc:Byte" SwitchField="Has"/>' + STAGE,
            "",
            "00000000 0700",
            {"Stage": 7},
        ),
        (
            """<opc:Field Name="S" TypeName="opc:UInt32"/>
            <opc:Field Name="B" TypeName="opc:CharArray" SwitchField="S" SwitchValue="2"/>
            <opc:Field Name="A" TypeName="opc:Byte" SwitchField="S" SwitchValue="1"/>""",
            "",
            "02000000 01000000 78",
            {"B": "x"},
        ),
        (
            '<opc:Field Name="R" TypeName="ua:Range"/><opc:Field Name="C" TypeName="ua:NodeClass"/>',
            "",
            "0000000000000000 000000000000f03f 02000000",
            {"R": {"low": 0.0, "high": 1.0}, "C": 2},
        ),
    ],
)
def test_layouts_of_a_dictionary_are_read_and_written(fields, more, octets, value):
    kind = build_structure(TypeName("urn:a", "Recipe"), [parse_dictionary(document(fields, more))])
    encoded = ExtensionObject(ENCODING, bytes.fromhex(octets))
    assert to_python_value(B.EXTENSION_OBJECT, encoded, {ENCODING: kind}) == value
    assert encodable(kind.with_encoding(ENCODING), value) == encoded


@given(st.data())
def test_corrupt_dictionary_parses_or_raises_value_error(data):
    text = document(MASK + '<opc:Field Name="A" TypeName="tns:Recipe" SwitchField="Has"/>')
    start = data.draw(st.integers(0, len(text)))
    damaged = text[:start] + data.draw(st.binary(max_size=4)) + text[start + data.draw(st.integers(0, 20)) :]
    try:
        kind = build_structure(TypeName("urn:a", "Recipe"), [parse_dictionary(damaged)])
    except ValueError:
        return
    assert kind.name == "Recipe"


class AddressSpace:
    """A variable of the type Recipe on a server that has no inverse references."""

    def __init__(self, declared: NodeId = RECIPE) -> None:
        self.attributes = {
            (VARIABLE, DATA_TYPE): declared,
            (ENCODING, BROWSE_NAME): QualifiedName(0, "Default Binary"),
        }
        self.references = [(STRUCTURE, HAS_SUBTYPE, RECIPE)]

    def define(self, *field_types: NodeId) -> AddressSpace:
        fields = [
            structures.StructureField(name="Stage", data_type=kind, value_rank=-1) for kind in field_types
        ]
        definition = structures.StructureDefinition(default_encoding_id=ENCODING, fields=fields)
        self.attributes[RECIPE, DEFINITION] = definition
        return self

    def describe(self, dictionary: bytes | Exception) -> AddressSpace:
        self.attributes |= {(DESCRIPTION, VALUE): "Recipe", (DICTIONARY, VALUE): dictionary}
        self.attributes[IMPORTED, VALUE] = document(STAGE, namespace="urn:b")
        self.references += [
            (RECIPE, HAS_ENCODING, ENCODING),
            (ENCODING, HAS_DESCRIPTION, DESCRIPTION),
            (TYPE_SYSTEM, HAS_COMPONENT, IMPORTED),
            (TYPE_SYSTEM, HAS_COMPONENT, DICTIONARY),
            (DICTIONARY, HAS_COMPONENT, DESCRIPTION),
        ]
        return self

    async def read(self, nodes, *, attribute=VALUE):
        await asyncio.sleep(0)
        contents = [self.attributes.get((node, attribute)) for node in nodes]
        for content in contents:
            if isinstance(content, Exception):
                raise content
        return [DataValue(None if content is None else Variant(B.VARIANT, content)) for content in contents]

    async def browse(self, node, *, reference, inverse=False):
        kinds = {HAS_SUBTYPE, HAS_COMPONENT} if reference == HIERARCHICAL else {reference}
        return [
            SimpleNamespace(node_id=ExpandedNodeId(target), node_class=structures.NodeClass.DATA_TYPE)
            for source, kind, target in self.references
            if source == node and kind in kinds and not inverse
        ]

    async def browse_many(self, nodes):
        return [
            structures.BrowseResult(references=await self.browse(node, reference=HIERARCHICAL))
            for node in nodes
        ]


def look_up(space: AddressSpace, variable: NodeId | None = VARIABLE):
    finder = TypeFinder(space, {})
    asyncio.run(finder.learn_variables([(variable, SAMPLE)]))
    return to_tag_value(ValueType.STRUCTURE, SAMPLE, finder.types)


@pytest.mark.parametrize(
    ("declared", "variable"), [(RECIPE, VARIABLE), (STRUCTURE, VARIABLE), (RECIPE, None)]
)
def test_a_structure_is_found_without_inverse_references(declared, variable):
    assert look_up(AddressSpace(declared).define(NodeId(0, B.INT16)), variable).value == {"Stage": 7}
    assert look_up(AddressSpace(declared).describe(document(STAGE)), variable).value == {"Stage": 7}


def test_a_dictionary_may_use_types_of_another():
    space = AddressSpace().describe(document('<opc:Field Name="Inner" TypeName="b:Recipe"/>'))
    assert look_up(space).value == {"Inner": {"Stage": 7}}


@pytest.mark.parametrize(
    ("dictionary", "reason"),
    [
        (
            document('<opc:Field Name="A" TypeName="opc:Byte" Length="2"/>'),
            "Recipe.A in the type dictionary is not supported",
        ),
        (document('<opc:Field Name="A" TypeName="opc:Bit" Length="16"/>'), "32-bit mask"),
        (document('<opc:Field Name="A" TypeName="opc:Byte" LengthField="N"/>'), "Int32 length"),
        (document('<opc:Field Name="A" TypeName="tns:Gone"/>'), "no type dictionary defines Gone"),
        (document(STAGE).replace(b"Target", b'DefaultByteOrder="BigEndian" Target'), "big-endian"),
        (b"<!DOCTYPE a []>" + document(STAGE), "DOCTYPE"),
        (b"<a", "not well-formed"),
        (ServerStatusError("Read", StatusCode.BadResponseTooLarge), "BadResponseTooLarge"),
    ],
)
def test_unusable_dictionary_is_reported_as_tag_reason(dictionary, reason):
    result = look_up(AddressSpace().describe(dictionary))
    assert result.value is None
    assert reason in result.reason
    assert "does not describe" not in result.reason


def test_a_type_without_any_description_is_reported_as_such():
    assert "which the server does not describe" in look_up(AddressSpace()).reason


def test_no_task_gets_a_structure_that_lacks_fields():
    finder = TypeFinder(AddressSpace().define(NodeId(0, B.INT16), NodeId(2, 99)), {})

    async def scenario():
        return await asyncio.gather(
            finder.resolve_encoding(RECIPE), finder.resolve_encoding(RECIPE), return_exceptions=True
        )

    assert [type(result) for result in asyncio.run(scenario())] == [ValueError, ValueError]


@pytest.mark.interop
def test_a_running_link_reads_and_writes_matrices_dates_and_old_structures(tmp_path):
    tags = """
    table: {at: /Press/Table, type: structure, write: {}}, old: {at: /Press/Old, type: structure, write: {}},
    never: {at: /Press/Born, type: string}, limits: {at: /Press/Limits, type: structure},
    """

    async def add_nodes(server):
        from asyncua import ua
        from asyncua.common.type_dictionary_builder import DataTypeDictionaryBuilder

        press = server.node("Press")
        table = ua.Variant([[1, 2, 3], [4, 5, 6]], ua.VariantType.Int32)
        await (
            await press.add_variable_with_id(
                ua.NodeId("Table", server.space), ua.QualifiedName("Table"), table
            )
        ).set_writable()
        await server.node("Born").write_value(datetime.datetime.max.replace(tzinfo=datetime.UTC))
        await press.add_variable(server.space, "Limits", ua.Limits(1.0, 2.0))
        server.server.iserver.aspace[ua.typeid_by_extension_objects[ua.Limits]].references.clear()

        builder = DataTypeDictionaryBuilder(server.server, server.space, "urn:acme", "Dictionary")
        await builder.init()
        old = await builder.create_data_type("Old")
        old.add_field("Stage", ua.VariantType.Int16)
        await builder.set_dict_byte_string()
        (encoding,) = await server.server.get_node(old.data_type).get_encoding_refs()
        value = ua.ExtensionObject(encoding.nodeid, b"\7\0")
        await (await press.add_variable(server.space, "Old", value, datatype=old.data_type)).set_writable()

    async def scenario():
        async with machine() as server:
            await add_nodes(server)
            async with reading(tmp_path, server.url, tags) as client:
                await client.until(lambda: len(client.shown.points) == 4)
                assert client.shown.points == {
                    "d/table": ([[1, 2, 3], [4, 5, 6]], "good"),
                    "d/old": ({"Stage": 7}, "good"),
                    "d/never": ("9999-12-31T23:59:59Z", "good"),
                    "d/limits": ({"Low": 1.0, "High": 2.0}, "good"),
                }
                assert (await client.write("table", [1, 2, 3, 4, 5, 6])).outcome is Outcome.REJECTED
                for tag, value in {"table": [[6, 5, 4], [3, 2, 1]], "old": {"Stage": 8}}.items():
                    assert (await client.write(tag, value)).outcome is Outcome.SENT
                    await client.until(lambda tag=tag, value=value: client.value(tag) == (value, "good"))

    asyncio.run(scenario())
