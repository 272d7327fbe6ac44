"""One rule for separators, quotes and invisible characters, in every reader of CSV tables."""

import time
from itertools import product

import pytest
from click.testing import CliRunner

from drivers.bacnet.tools.ede import read_ede
from drivers.logix.tools.exports import parse_csv
from drivers.modbus.tools.importing.table.text_file import read_text as read_register_list
from drivers.s7.tools.importing.tag_table import read_text as read_tia_table
from gateway.cli.main import cli
from gateway.config.document_edits import Lookup
from gateway.core.encoding.csv_reader import read_table
from gateway.core.errors import ConfigError, GatewayError
from gateway.features.documents.checks.lookup_tables import read_lookup_table
from gateway.fleet.repository.value_table import read_value_table
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet


def ede_descriptions(file):
    (device,) = read_ede(file.read_bytes(), str(file)).devices.values()
    return [tag.keys["description"] for tag in device.tags.values()]


# A header, a row without its last cell, and a function that returns the last cells of a file's rows
READERS = {
    "tags": (
        "tag,at,description",
        "t{0},hr:{0},",
        lambda file: [row.cells[2] for row in read_tag_sheet(file.read_bytes(), file.name).rows],
    ),
    "lookup": (
        "old,new",
        "{0},",
        lambda file: list(read_lookup_table(file.read_bytes(), Lookup(table=file.name), print).values()),
    ),
    "fleet": (
        "gateway,site",
        "p{0},",
        lambda file: [row.cells["site"] for row in read_value_table(file).rows.values()],
    ),
    "modbus": (
        "Name,Address,Type,Comment",
        "t{0},4000{0},int16,",
        lambda file: [
            row.cells[3] for row in read_register_list(file.read_bytes(), file.name, None, None).rows[1:]
        ],
    ),
    "s7": (
        "Name,Data Type,Address,Comment",
        "t{0},Int,%MW{0},",
        lambda file: [tag.comment for tag in read_tia_table(file.read_text(), file.name)],
    ),
    "ede": (
        "object-name,device obj.-instance,object-type,object-instance,description",
        "t{0},10,0,{0},",
        ede_descriptions,
    ),
    "logix": (
        "TYPE,SCOPE,NAME,DATATYPE,DESCRIPTION",
        "TAG,,T{0},INT,",
        lambda file: [tag.description for tag in parse_csv(file.read_bytes(), file.name).tags],
    ),
}
CELLS = {
    '"a, b; c|d"': "a, b; c|d",
    ' "say ""hi""" ': 'say "hi"',
    '"Main" pump': '"Main" pump',
    '5" pipe': '5" pipe',
    '\ufeff"\u200eICU\u200f"\u200b\x1a': "ICU",
    "a\u200db\u2060": "ab",
    '="007"': "007",
    "'008": "008",
    "'s-Gravenhage": "'s-Gravenhage",
}


def read(reader, folder, cells, *, separator=",", start=""):
    header, row, last_cells = READERS[reader]
    rows = [row.format(number).replace(",", separator) + cell for number, cell in enumerate(cells, 1)]
    (folder / "t.csv").write_text(start + "\r\n".join([header.replace(",", separator), *rows]))
    return last_cells(folder / "t.csv")


def rows_of(text):
    return list(read_table(text, "t.csv", lambda sample: max(len(row.cells) for row in sample)).rows)


@pytest.mark.parametrize("reader", READERS)
def test_every_reader_gets_the_same_cells(reader, tmp_path):
    for separator in ",;\t|":
        assert read(reader, tmp_path, CELLS, separator=separator) == list(CELLS.values())
    assert read(reader, tmp_path, CELLS, separator="~", start="sep=~\r\n") == list(CELLS.values())


@pytest.mark.parametrize("reader", READERS)
def test_every_reader_rejects_an_unclosed_quote(reader, tmp_path):
    for cells in (["a", '"open'], ["a", '"open', "b"], ["a", '"open', '"b"', "c"], ["a", '"open', '5" b']):
        with pytest.raises((GatewayError, ValueError), match="an unclosed quote") as error:
            read(reader, tmp_path, cells, separator=";")
        assert "t.csv:3:1" in str(error.value)


@pytest.mark.parametrize("reader", READERS)
def test_every_reader_rejects_rows_that_two_stray_quotes_join(reader, tmp_path):
    for cells in (["a", '"open', 'pipe 2"', "b"], ["a", '"open', "b", 'pipe 2" '], ["a", '"', '"']):
        for separator in ",;":
            with pytest.raises((GatewayError, ValueError), match="line 4 looks like a row") as error:
                read(reader, tmp_path, cells, separator=separator)
            assert "t.csv:3:1" in str(error.value)


@pytest.mark.parametrize("rows", ['1;"a;b;c\n2;d";e;f', '1;"a;b;c\n2;d;e;f"', '1;a;b;"c\n2;d";e;f'])
def test_stray_quotes_join_rows_in_any_columns(rows):
    with pytest.raises(ConfigError, match=r"t\.csv:2:1: found an unclosed quote, because line 3"):
        rows_of(f"w;x;y;z\n{rows}")


@pytest.mark.parametrize(
    "text", ["Mode\n0=off, 1=on, 2=auto", "Mode\n0=off,1=on,2=auto", "0=off,\n1=on,\n2=auto", "a\nb"]
)
def test_a_cell_of_several_lines_may_contain_separators(text):
    for cells in (["1", "a", text], ["1", text, "a"], [text, "1", "a"]):
        row = ",".join(f'"{cell}"' for cell in cells)
        assert rows_of(f"x,y,z\n{row}")[1].cells == cells


@pytest.mark.parametrize(
    ("reader", "format_"), [("modbus", "csv"), ("s7", "tia"), ("ede", "ede"), ("logix", "logix-csv")]
)
def test_an_import_names_its_guess(reader, format_, tmp_path):
    header, row, _ = READERS[reader]
    (file := tmp_path / "t.csv").write_text(f"{header}\n{row.format(2)}Напряжение сети\n", "cp1251")
    output = CliRunner().invoke(cli, ["import", format_, str(file)]).output
    assert "is read as cp1251" in output
    assert "Напряжение сети" in output


def test_a_table_of_tags_names_its_guess_unless_the_encoding_is_stated():
    data = "tag,description\nu,Напряжение сети\n".encode("cp1251")
    assert "is read as cp1251" in read_tag_sheet(data, "t.csv").notes[0]
    assert not read_tag_sheet(data, "t.csv", "cp1251").notes


def test_a_row_has_its_number_in_a_spreadsheet_and_its_line_in_an_editor():
    rows = rows_of('a,"b\r\nc"\r\n\r\n , \r\nd,e\r')
    assert [(row.number, row.line, row.cells) for row in rows] == [(1, 1, ["a", "b\nc"]), (4, 5, ["d", "e"])]


def test_quotes_that_are_text_leave_the_other_cells_alone():
    assert rows_of('"a,""b""",, "c" d,"e" ')[0].cells == ['a,"b"', "", '"c" d', "e"]


@pytest.mark.parametrize("separator", ",;\t|")
def test_a_cell_is_read_alike_beside_any_other(separator):
    cells = CELLS | {'"0=off\r\n1=on"': "0=off\n1=on", ' "a, b\n""c""; d\n" \xa0': 'a, b\n"c"; d'}
    for pair in product(cells, repeat=2):
        row = separator.join(pair)
        first, last = rows_of(f"sep={separator}\n{row}\nend")
        assert first.cells == [cells[cell] for cell in pair]
        assert (last.number, last.line, last.cells) == (3, 3 + row.count("\n"), ["end"])


@pytest.mark.parametrize("word", ["می\u200cروم", "👩\u200d🔧"])
def test_joiners_that_belong_to_the_spelling_stay(word):
    assert rows_of(f"a,\u200d{word}\u200c")[0].cells == ["a", word]


def test_a_huge_cell_is_not_blamed_on_a_quote():
    with pytest.raises(ConfigError, match=r"t\.csv:2:1: found a cell of more than 131,072 characters"):
        rows_of("a,b\n" + "x" * 200_000)


@pytest.mark.parametrize("piece", ['""', " ", ',""', ', "', "\u200d", '="'])
def test_a_long_line_with_stray_quotes_takes_linear_time(piece):
    start = time.process_time()
    with pytest.raises(ConfigError):
        rows_of('"a" b,"' + piece * 200_000 + "x" * 140_000)
    assert time.process_time() - start < 5  # quadratic work would take minutes


@pytest.mark.parametrize(
    ("cell", "text"),
    [
        ('the $"main$" pump, left', 'the "main" pump, left'),
        ('pipe 5$"', 'pipe 5"'),
        ('5$"", as a spreadsheet saves it', '5", as a spreadsheet saves it'),
        ("cost in $$", "cost in $"),
        ("cost in $", "cost in $"),
    ],
)
def test_an_escaped_quote_of_studio_5000_does_not_end_its_cell(cell, text):
    export = f'TYPE,SCOPE,NAME,DESCRIPTION,DATATYPE\r\nTAG,,Flow,"{cell}","REAL"\r\n'
    (tag,) = parse_csv(export.encode(), "t.csv").tags
    assert (tag.description, tag.type) == (text, "REAL")


def test_an_escaped_quote_may_precede_an_empty_cell_without_quotes():
    export = (
        "TYPE,SCOPE,NAME,DESCRIPTION,DATATYPE,SPECIFIER\r\n"
        'TAG,,A,"word","DINT",""\r\nCOMMENT,,A,"Valve 2$"",,"A.1"\r\n'
    )
    assert [tag.description for tag in parse_csv(export.encode(), "t.csv").tags] == ["word"]
    assert 'Valve 2"' in repr(parse_csv(export.encode(), "t.csv"))
