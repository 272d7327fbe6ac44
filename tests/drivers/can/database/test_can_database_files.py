"""Code pages and the size limit of database files."""

import pytest

from drivers.can.database.load import FILE_BYTES_MAX, load_databases, read_database
from drivers.can.tools.import_database import read_messages
from gateway.core.errors import ConfigError
from tests.support.declared_limits import reaches

TEXT = 'BO_ 256 Pack: 1 X\n SG_ State : 0|8@1+ (1,0) [0|0] "" X\nVAL_ 256 State 1 "%s" ;\n'


@pytest.mark.parametrize(
    ("encoding", "label"),
    [("gbk", "正在充电"), ("gbk", "℃"), ("shift_jis", "充電"), ("cp949", "충전"), ("cp1251", "Заряд")],
)
def test_code_page_is_used_or_asked_for(encoding, label):
    data = (TEXT % label).encode(encoding)
    (warning,) = read_database(data, "a.dbc").problems
    assert str(warning).startswith("a.dbc:3:")
    assert "encoding" in str(warning)
    for saved in (data, (TEXT % label).encode(), (TEXT % label).encode("utf-16")):
        database = read_database(saved, "a.dbc", encoding)
        assert (database.messages[0].signals[0].labels, database.problems) == (((1, label),), ())
    draft = read_messages(data, "a.dbc", kind="dbc", encoding=encoding)
    assert draft.templates["X"].tags["State"].keys["enum"] == {1: label}


def test_the_default_is_windows_1252_and_naming_it_ends_the_warning():
    data = (TEXT % "Größe").encode("cp1252")
    assert read_database(data, "a.dbc").messages[0].signals[0].labels == ((1, "Größe"),)
    assert not read_database(data, "a.dbc", "cp1252").problems


@pytest.mark.parametrize("encoding", ["ascii", "gbkk", "zlib"])
def test_wrong_encoding_is_refused(encoding):
    with pytest.raises(ConfigError, match=encoding):
        read_database((TEXT % "充电").encode("gbk"), "a.dbc", encoding)


@reaches("drivers.can.database.load.FILE_BYTES_MAX")
def test_oversized_file_is_refused_without_reading_it(tmp_path):
    with (tmp_path / "a.dbc").open("wb") as file:
        file.truncate(FILE_BYTES_MAX * 1000)
    with pytest.raises(ConfigError, match="size limit of 100 MB"):
        load_databases([tmp_path / "a.dbc"])
