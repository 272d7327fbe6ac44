"""The decoder for users' text files."""

from __future__ import annotations

from itertools import combinations_with_replacement

import pytest

from gateway.api.management.file_inspection import inspect_file
from gateway.core.encoding.text_files import as_utf8, decode_file, decode_fixed, decode_unicode
from gateway.core.errors import ConfigError

OTHERS = {
    "gb18030": "电压|温度|A相电流|℃|运行状态",
    "cp932": "電圧|温度|ポンプ|運転状態",
    "big5hkscs": "電壓|溫度|運轉狀態|功率",
    "cp949": "전압|온도|운전 상태|유효 전력량",
    "cp1250": "Napięcie|Prąd|Ciśnienie|Przepływ|°C",
    "cp1251": "Ток|Напряжение|кВт·ч|°C",
    "cp1253": "Τάση|Ρεύμα|Θερμοκρασία",
    "cp1252": "Größe|Lüfter|Température|Tensão|Año|°C",
    "cp850": "Größe|Lüfter|°C",
    "mac-roman": "Größe|Lüfter|Température|°C",
}


def table(words):
    return "".join(f"t{number};{word};int16\r\n" for number, word in enumerate(words))


@pytest.mark.parametrize("encoding", [name for name in OTHERS if name not in {"cp850", "mac-roman"}])
def test_a_few_words_identify_a_code_page_among_many_lines_of_ascii(encoding):
    text = table([*["Voltage"] * 500, *OTHERS[encoding].split("|")])
    assert decode_file(text.encode(encoding), "a") == (text, encoding, 501)


def test_a_list_with_only_the_signs_of_units_is_western():
    units = [
        "°C",
        "ºC",
        "m³",
        "Nm³/h",
        "ft³",
        "W/m²",
        "A²s",
        "µS/cm",
        "µg/m³",
        "±1\xa0°",
        "€/kWh",
        "N·m",
        "‰",
    ]
    for pair in combinations_with_replacement(units, 2):
        text = table(pair)
        assert decode_file(text.encode("cp1252"), "a") == (text, "cp1252", 1)


@pytest.mark.parametrize(
    ("encoding", "words"),
    [
        ("cp1252", "Außentemperatur|°C|Rücklauf|Zählerstand|m³"),
        ("cp1252", "Défaut pompe|m³|m³/h|°C"),
        ("cp1252", "Fremløb|°C|Spænding|Strøm"),
        ("cp1250", "Przepływ|Sygnał awarii|Ciepło|°C"),
        ("cp1251", "кВт|Voltage|°C"),
    ],
)
def test_words_decide_beside_the_signs_of_units(encoding, words):
    text = table(words.split("|"))
    assert decode_file(text.encode(encoding), "a") == (text, encoding, 1)


@pytest.mark.parametrize("encoding", OTHERS)
def test_the_preview_offers_the_right_reading_of_one_word(encoding):
    for word in OTHERS[encoding].split("|"):
        data = table([word]).encode(encoding)
        if decode_file(data, "a").is_guessed:  # two bytes can be valid UTF-8 by chance
            assert word.split() in [choice.words for choice in inspect_file(data, "").encodings]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_unicode_is_certain(encoding):
    data = (text := table(["°C", "温度"])).encode(encoding)
    assert decode_file(data, "a") == decode_fixed(data, "cp1251") == (text, encoding, 0)
    assert decode_unicode(data, "a") == text


@pytest.mark.parametrize(
    ("data", "encoding", "message"),
    [
        (b"\xef\xbb\xbfa\n\xb0C", None, "a:2:1: found the byte 0xb0, expected utf-8"),
        (b"\x89PNG\0\0\0\1", None, "zero byte"),
        (b"a\n\x81\xff\1\2\3\4", None, "a:2:1: found bytes in no known encoding"),
        (b"a", "zlib", "found encoding 'zlib'"),
        (b"a", "a\0", "found encoding"),
    ],
)
def test_errors(data, encoding, message):
    with pytest.raises(ConfigError, match=message):
        decode_file(data, "a", encoding)


def test_converted_xml_declares_its_new_encoding():
    text = '<?xml version="1.0" encoding="%s"?><a>°C</a>'
    assert as_utf8((text % "ISO-8859-1").encode("cp1252"), "a", "cp1252") == (text % "UTF-8").encode()


@pytest.mark.parametrize("saved", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_stated_code_page_applies_only_to_text_that_is_not_unicode(saved):
    assert decode_file("Außen;°C\n".encode(saved), "a", "cp1252").text == "Außen;°C\n"
