"""A table reads the same wherever it is in a workbook."""

from __future__ import annotations

import io

import pytest
from xlsxwriter import Workbook

from gateway.pipeline.plan.tables.marked_cells import NO_RESULT
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet
from gateway.pipeline.plan.tables.workbook_child import read


@pytest.mark.diagonal
@pytest.mark.parametrize("top", [0, 3])
@pytest.mark.parametrize("left", [0, 1, 2, 600])
def test_margins_do_not_change_the_cells(top, left):
    with Workbook(file := io.BytesIO()) as book:
        sheet = book.add_worksheet()
        sheet.merge_range(top, left, top + 1, left, "CDAB")
        sheet.write_column(top, left + 1, [40001, 40003])
        sheet.write(top, left + 2, 0.02, book.add_format({"num_format": "0%"}))
        sheet.write_formula(top + 1, left + 2, "=1/0", None, "#DIV/0!")
        sheet.write_column(top, left + 3, [5, "=1+1"])
    [(_, rows)] = read(file.getvalue(), None, 10).sheets
    assert [(row.number - top, row.cells) for row in rows] == [
        (1, ["CDAB", "40001", "2%", "5"]),
        (2, ["CDAB", "40003", "#DIV/0!", NO_RESULT]),
    ]


def test_a_visible_table_is_preferred_to_a_hidden_one():
    with Workbook(file := io.BytesIO()) as book:
        old, new = book.add_worksheet("old"), book.add_worksheet("new")
        for sheet in (old, new):
            sheet.write_column(0, 0, ["tag", sheet.name])
        new.activate()
        old.hide()
    table = read_tag_sheet(file.getvalue(), "t.xlsx")
    assert (table.rows[0].cells, table.notes) == (["new"], ["Only the sheet new is read, not old."])
