"""Tags that are read as tables give the same trees, specs and errors as tags that are read one by one."""

from __future__ import annotations

import copy
import pickle
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import AfterValidator, ValidationInfo, field_validator, model_validator

from drivers.modbus.tag import ModbusTag
from gateway.config.load import Report, check
from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Scalar, to_python
from gateway.config.tag import Tag
from gateway.config.tags.compact_models import cell_validators, compact_factory
from gateway.config.tags.table_specs import TableSpecs
from gateway.config.tags.tag_tables import SHAPES_FREE, TableReader, TagTable
from gateway.config.tags.version import entry
from gateway.core.errors import Problem
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds
from tests.config.loading import HEAD, errors, written

# --- trees -------------------------------------------------------------------------------------------------

STYLES = [
    'a: {at: "hr:1", type: uint16, description: "Pump, speed"}',
    "b:      {description: 'it is', at: hr:2}  # guessed: {at: 1} # twice",
    "c: {at: 40001, description: Größe 1 - 2, range: [0, 10]}",
    'd: {at: "hr:3", write: {at: 5}, description: "say \\"at: 1, \\" } # no"}',
    "e:\n  at: DB1.DBW2  # word\n\n  # why\n  description: one two\n  enum:\n    0: 'off'",
    "f:\n  description: one, two\n    three\n  at: 0x10\n  invalid:\n  - 1",
    "g: {at: 1,\n    description: 'it''s'}",
    "1a: {at: 1.5, description: true, format: x}",
    "h: {unit: 'a at: 1, b', description: }",
    "# i: {at: 1}\nj.k-l: {}\n",
]
NOT_TABLES = [
    "x: &one {at: 1}\ny: *one",
    "x: {<<: {at: 1}}",
    "x: {at: !!str 1}",
    "x: {at: 007}",
    "x: {at: 1, at: 2}",
    "x: {at: 1}\nx: {at: 2}",
    "x:\n  description: |+\n    text\n\n",
    "x:\n  description: >\n    text\n    # more",
    'x: {description: "one\ny: {at: 1}\n  two"}',
    "x: {at: 1,\nunit: V}",
    "x: {at: 1}\n  y: 2",
    "x: {at: 1}\n- y",
    "x:\ty",
    "x:",
    "x: 5",
    "true: {at: 1}",
    "1e3: {at: 1}",
    "'x': {at: 1}",
    "x" * 129 + ": {at: 1}",
    "x{n}: {at: 1, repeat: {count: 2, stride: 1}}",
    "x: {at: 1, repeat: {count: 2, stride: 1}}",
    'x: {description: "${A}"}',
    'x: {description: "\\x24{A}"}',
    'x: {description: "a\u2028b"}',
    'x: {description: "a\x07b"}',
    "x: {at: " + "[" * 28 + "]" * 28 + "}",
]


def device_text(tags: Iterable[str], name: str = "d", settings: str = "unit: 1") -> str:
    lines = "\n".join(tags).split("\n")
    return f"  {name}:\n    {settings}\n    tags:  # all\n\n" + "".join(f"      {line}\n" for line in lines)


def described(node: Node | None) -> object:
    """Return all values, types and positions of a tree."""
    if node is None or isinstance(node, Scalar):
        return repr(node)
    if isinstance(node, Mapping):
        return node.place, [(key, node.places[key], described(child)) for key, child in node.items.items()]
    return node.place, [described(child) for child in node.items]


def count_tables_and_compare(data: bytes) -> int:
    root, faults = TableReader().read(data, "f")
    expected, expected_faults = read(data, "f")
    section = root.items.get("devices") if isinstance(root, Mapping) else None
    count = 0
    for name, device in section.items.items() if isinstance(section, Mapping) else ():
        if isinstance(device, Mapping) and isinstance(table := device.items.get("tags"), TagTable):
            count += 1
            assert isinstance(expected, Mapping)
            ordinary = expected.items["devices"].items[name]
            rows = {tag: to_python(shape.filled(at, text)) for tag, shape, at, text in table.rows()}
            assert repr(rows) == repr(to_python(ordinary.items["tags"]))
            assert entry(name, device) == entry(name, ordinary)
    assert (described(root), faults) == (described(expected), expected_faults)
    return count


@pytest.mark.parametrize("start", [b"", b"\xef\xbb\xbf", b"---\n# site\n"])
@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
def test_common_styles_are_read_as_tables(start: bytes, line_end: bytes) -> None:
    text = "devices:\n" + device_text(STYLES) + device_text(STYLES[:-1], "e").rstrip()
    assert count_tables_and_compare((start + text.encode()).replace(b"\n", line_end)) == 2


@pytest.mark.parametrize("tag", NOT_TABLES)
def test_other_tags_are_left_to_the_ordinary_reader(tag: str) -> None:
    assert count_tables_and_compare(("devices:\n" + device_text([STYLES[0], tag])).encode()) == 0


@pytest.mark.parametrize(
    "text",
    [
        "devices:\n  d: {\n    tags:\n      a: {at: 1}\n      b: {at: 2}\n  }\n",
        "devices:\n  d:\n    note: |\n      tags:\n        a: {at: 1}\n",
        'devices:\n  d:\n    note: "\n    tags:\n      a: {at: 1}\n    "\n',
        "devices:\n  d:\n    other:\n      tags:\n        a: {at: 1}\n",
        "devices:\n  d:\n    tags:\n        a: {at: 1}\n      b: {at: 2}\n",
        "devices:\n  d:\n    tags:\n      a: {at: 1}\n    tags:\n      b: {at: 2}\n",
        "devices:\n  d:\n    tags:\n      a: {at: 1}\r      b: {at: 2}\n",
        "devices:\n  d:\n    tags:\n      # none",
    ],
)
def test_text_that_only_looks_like_a_table_is_left_to_the_ordinary_reader(text: str) -> None:
    assert count_tables_and_compare(text.encode()) == 0


@pytest.mark.parametrize(("unique_rows", "tables"), [(SHAPES_FREE + 1, 0), (SHAPES_FREE, 1)])
def test_tables_are_given_up_if_all_tags_differ(unique_rows: int, tables: int) -> None:
    tags = [f"t{n}: {{expr: a + {n}}}" for n in range(unique_rows)]
    assert count_tables_and_compare(("devices:\n" + device_text(tags)).encode()) == tables


def test_similar_tags_pay_for_tags_that_differ() -> None:
    tags = [f"t{n}: {{at: {n}}}\nc{n}: {{expr: a + {n}}}" for n in range(SHAPES_FREE + 1)]
    assert count_tables_and_compare(("devices:\n" + device_text(tags)).encode()) == 1


PIECES = [*" \n\r\t#:,\"'{}[]\\-?|>&*!%0é\x85\ufeff", "", ": ", " #", "\n      ", "\n        ", " at: 1"]


@given(
    tags=st.lists(st.sampled_from(STYLES), min_size=1, max_size=4, unique=True),
    edits=st.lists(st.tuples(st.floats(0, 1), st.integers(0, 2), st.sampled_from(PIECES)), max_size=3),
)
def test_edited_text_gives_the_same_tree_or_errors(
    tags: list[str], edits: list[tuple[float, int, str]]
) -> None:
    text = "devices:\n" + device_text(tags) + device_text(tags[:1], "e") + "version: 1\n"
    for where, removed, piece in edits:
        offset = int(where * len(text))
        text = text[:offset] + piece + text[offset + removed :]
    count_tables_and_compare(text.encode())


# --- specs -------------------------------------------------------------------------------------------------

ROWS = 8
DRIVERS = {
    "modbus": ("host: 127.0.0.1", "unit: 1", 'at: "hr:{n}", type: int16, scale: 0.1, write: {{max: 5}}'),
    "s7": ("host: 127.0.0.1", "defaults: {unit: V}", "at: DB1.DBW{n}0, type: Int"),
    "dnp3": ("host: 127.0.0.1", "remote: 1", "at: ai:{n}, alarm: {{high: 5}}"),
    "iec104": ("host: 127.0.0.1", "common_address: 1", "at: {n}, type: M_ME_NC_1"),
    "opcua": ("url: 'opc.tcp://127.0.0.1:4840', security: none", "attributes: {a: b}", "at: ns=2;i={n}"),
}


def site_text(driver: str, last_tags: Iterable[str] = (), settings: str | None = None) -> str:
    link, default_settings, keys = DRIVERS[driver]
    tags = [f't{n}: {{{keys.format(n=n)}, description: "Value {n}"}}' for n in range(1, ROWS + 1)]
    device = device_text([*tags, *last_tags], settings=f"link: l\n    {settings or default_settings}")
    return f"{HEAD}links:\n  l: {{driver: {driver}, {link}}}\ndevices:\n{device}"


def check_and_compare(folder: Path, text: str) -> Report:
    written(folder, text)
    report = check(folder, kinds())
    with mock.patch.object(TableReader, "read", staticmethod(read)):
        expected = check(folder, kinds())
    assert (report.errors, report.warnings) == (expected.errors, expected.warnings)
    if expected.site is not None:
        assert report.site is not None
        assert report.site.version == expected.site.version
        assert report.site.texts == expected.site.texts
        assert report.site.devices == expected.site.devices
        assert repr(report.site.devices) == repr(expected.site.devices)
        tags = [tag for device in expected.site.devices.values() for tag in device.tags.values()]
        for tag in tags:
            model = report.site.devices[tag.point.device].tags[tag.name].model
            assert model.model_fields_set == tag.model.model_fields_set
        problems = [Problem((*tag.path, key), "a", "b") for tag in tags for key in ("at", "unit", "none")]
        assert report.site.located(problems) == expected.site.located(problems)
    return report


def is_compact(model: Tag) -> bool:
    return type(model) is not model.__class__


@pytest.mark.parametrize("driver", DRIVERS)
def test_every_driver_gets_equal_compact_models(tmp_path: Path, driver: str) -> None:
    report = check_and_compare(tmp_path, site_text(driver))
    assert report.site is not None, report.errors
    assert is_compact(report.site.devices["d"].tags[f"t{ROWS}"].model)


@pytest.mark.parametrize(
    ("at", "description"),
    [
        ('"hr:65536"', "a"),
        ('"ir:1"', "a"),
        ('"co:1"', "a"),
        ("123", "a"),
        ('"hr:1"', "5"),
        ('"hr:1"', "a" * 1025),
        ('"hr:1"', "null"),
    ],
    ids=lambda value: value[:10],
)
def test_an_error_in_a_late_row_has_its_position(tmp_path: Path, at: str, description: str) -> None:
    tag = f"x: {{at: {at}, type: int16, scale: 0.1, write: {{max: 5}}, description: {description}}}"
    text = site_text("modbus", [tag])
    report = check_and_compare(tmp_path, text)
    assert errors(tmp_path, report)[0].startswith(f"gateway.yaml:{len(text.splitlines())}:")


@pytest.mark.parametrize(
    ("keys", "valid", "invalid"),
    [
        ("type: uint32", 65_534, 65_535),
        ("type: string, length: 100, encoding: utf-16", 65_436, 65_437),
    ],
)
def test_modbus_offsets_that_matter_are_checked(tmp_path: Path, keys: str, valid: int, invalid: int) -> None:
    tags = [f"x{offset}: {{at: hr:{offset}, {keys}}}" for offset in (*range(1, ROWS), valid, invalid)]
    assert len(check_and_compare(tmp_path, site_text("modbus", tags)).errors) == 1


def test_defaults_attributes_and_calculated_tags_are_the_same(tmp_path: Path) -> None:
    tags = [
        f"{name}{n}: {{{keys.format(n=n)}}}"
        for n in range(ROWS)
        for name, keys in (
            ("a", "at: 4010{n}, description: d{n}, attributes: {{description: x, group: g}}"),
            ("b", "at: hr:2{n}, unit: null, description: ''"),
            ("c", "expr: t1 * 2, description: c{n}"),
        )
    ]
    text = site_text("modbus", tags, "unit: 1\n    defaults: {type: int16, unit: V, attributes: {hall: h}}")
    text += device_text(
        tags[:2] + tags[3:5], "e", "link: l\n    unit: 2\n    defaults: {type: uint32, unit: A}"
    )
    text += "uplinks: {up: {kind: mqtt, url: 'mqtt://127.0.0.1'}}\n"
    text += "publish: [{uplink: up, match: 'd/a*', topic: '{hall}/{group}/{tag}'}]\n"
    report = check_and_compare(tmp_path, text)
    assert report.site is not None, report.errors
    calculated = report.site.devices["d"].tags[f"c{ROWS - 1}"].model
    assert is_compact(calculated)
    assert not hasattr(calculated, "at")


def test_a_valid_site_is_loaded_and_reloaded_without_the_trees_of_its_tags(tmp_path: Path) -> None:
    text = site_text("modbus")
    with mock.patch.object(TagTable, "__getattr__", side_effect=AssertionError("the tags were parsed")):
        before = check(written(tmp_path, text), kinds()).site
        assert before is not None
        compile_site(before)
        after = check(written(tmp_path, text.replace("Value 8", "Other")), kinds(), before=before).site
    assert after is not None
    assert after.devices["d"].tags["t8"].point.description == "Other"
    assert after.devices["d"].tags["t7"] == before.devices["d"].tags["t7"]
    assert after.devices["d"].tags["t8"].model != before.devices["d"].tags["t8"].model


# --- models ------------------------------------------------------------------------------------------------


def test_a_compact_model_behaves_like_an_ordinary_one() -> None:
    example = ModbusTag.model_validate({"at": "hr:1", "type": "int16", "description": "a"})
    ordinary = ModbusTag.model_validate({"at": "hr:2", "type": "int16", "description": "b"})
    compact = compact_factory(example)(ordinary.at, "b")
    assert compact == ordinary
    assert ordinary == compact
    assert compact != example
    assert list(compact) == list(ordinary)
    assert compact.model_dump(warnings=False) == ordinary.model_dump(warnings=False)
    assert sys.getsizeof(compact) < sys.getsizeof(ordinary.__dict__) / 5
    for duplicate in (copy.copy(compact), copy.deepcopy(compact), pickle.loads(pickle.dumps(compact))):
        assert duplicate == ordinary
        assert type(duplicate) is ModbusTag
    assert compact.model_copy(update={"unit": "V"}) == ordinary.model_copy(update={"unit": "V"})
    assert "unit" not in compact.model_fields_set
    with pytest.raises(ValueError, match="frozen"):
        compact.description = "c"


def _with_info(value: str, _info: ValidationInfo) -> str:
    return value


class SeesOtherFields(Tag):
    at: Annotated[str, AfterValidator(_with_info)]


class ValidatesWholeModel(Tag):
    @model_validator(mode="after")
    def _check(self) -> Any:
        return self


class HasPrivateState(Tag):
    _state: int = 0


@pytest.mark.parametrize("model", [SeesOtherFields, ValidatesWholeModel, HasPrivateState])
def test_models_whose_fields_depend_on_each_other_are_validated_whole(model: type[Tag]) -> None:
    assert cell_validators(model) is None


class StricterTag(ModbusTag):
    @field_validator("description")
    @classmethod
    def _upper(cls, text: str) -> str:
        return text.upper()

    def problems(self) -> Iterable[Problem]:
        if self.at.offset == ROWS:
            yield Problem(("at",), "a reserved register", "another")


@pytest.mark.parametrize("rows", [ROWS, ROWS + 1])
def test_the_validators_and_checks_of_a_plugin_apply_to_every_row(rows: int) -> None:
    tags = [f"t{n}: {{at: hr:{n}, type: int16, description: d{n}}}" for n in range(rows)]
    root, _ = TableReader().read(("devices:\n" + device_text(tags)).encode(), "f")
    specs = TableSpecs().build(
        root.items["devices"].items["d"].items["tags"],
        device="d",
        driver="stricter",
        defaults=Mapping(FilePosition("f", 1, 1)),
        validate=lambda node: StricterTag.model_validate(to_python(node)),
    )
    if rows > ROWS:
        assert specs is None
    else:
        assert [spec.point.description for spec in specs.values()] == [f"D{n}" for n in range(rows)]
