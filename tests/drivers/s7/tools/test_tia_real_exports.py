"""The import of files that TIA Portal and STEP 7 wrote, and offsets that other programs computed."""

import re

import pytest

from drivers.s7.models import S7Tag
from gateway.pipeline.plan.tables.workbook import read_sheets
from tests.drivers.s7.tools.tia_exports import block, imported
from tests.support.outside_data import SHARED

EXPORTS = SHARED / "s7"
ROBOT = EXPORTS / "Canabis220+Robot"
pytestmark = [
    pytest.mark.integration,
    # These exports are not part of the published test data, so they are optional even with ../shared.
    pytest.mark.skipif(not ROBOT.is_dir(), reason=f"{EXPORTS} with real exports is missing"),
]


def test_three_exports_of_one_tag_table_agree():
    workbook, remarks = imported((ROBOT / "PLCTags.xlsx").read_bytes())
    assert (len(workbook), remarks) == (689, [])
    assert imported((ROBOT / "PLCTags.xml").read_bytes()) == (workbook, [])
    assert imported((ROBOT / "PLCTags.sdf").read_bytes(), encoding="cp1251") == (workbook, [])


def test_offsets_equal_those_that_tia_portal_gave_to_the_hmi():
    [(_, rows)] = read_sheets(
        (ROBOT / "HMITags34.xlsx").read_bytes(), "hmi", "Hmi Tags", rows_max=9999
    ).sheets
    symbols = {row.cells[3]: row.cells[8] for row in rows if row.cells[8].startswith("%DB")}
    assert len(symbols) == 7
    for symbol, address in symbols.items():
        name, _, member = symbol.partition(".")
        tags, _ = imported((ROBOT / f"{name}.db").read_bytes(), db=address.split(".")[0], types=str(ROBOT))
        # the HMI export calls two members SW25_1_1 and SW25_2_1; the source has SW25_1 and SW25_2
        assert "%" + tags[member.replace("_1.ACT", ".ACT")]["at"] == address


def test_offsets_equal_those_in_the_listings_of_another_library():
    listings = list(EXPORTS.glob("dotnetprojects*/DB*.awl"))
    assert listings
    for path in listings:
        lines = re.findall(r"(\d+)\.(\d): (\t+)(\w+): ([^:\r\n]+)", path.read_text("utf-8-sig"))[1:]
        source, depth, expected = "", 2, {}
        for byte, bit, tabs, name, kind in lines:
            source += "END_STRUCT;" * (depth - len(tabs))
            is_struct = kind.strip().endswith("STRUCT")
            depth = len(tabs) + is_struct
            source += f"{name} : {kind}{'' if is_struct else ';'}\n"
            if not is_struct:
                expected[name] = int(byte), int(bit)
        found = {}
        for name, keys in imported(block(source + "END_STRUCT;" * (depth - 2)))[0].items():
            if (member := name.rpartition(".")[2].partition("_")[0]) not in found:
                variable = S7Tag.model_validate(keys).variable()
                found[member] = variable.byte, variable.bit
        assert found == expected, path.name
