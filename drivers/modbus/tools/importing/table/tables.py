"""Map vendors' names for Modbus tables, byte orders and access rights to the gateway's."""

from __future__ import annotations

import re
from typing import Final

from drivers.modbus.tools.importing.table.column_titles import (
    fold_text,
    normalize_title,
    tokenize_title,
    word_set,
)
from drivers.modbus.wire.pdu import Table

_TABLES: Final = (
    (
        Table.HOLDING_REGISTERS,
        "holding haltere halteregister maintien retencion mantenimento retencao 保持 hr 4x ao",
    ),
    (
        Table.INPUT_REGISTERS,
        "inputreg inputs eingangsreg entree entrada ingresso 输入寄存器 入力レジスタ ir 3x ai",
    ),
    (Table.DISCRETE_INPUTS, "discrete diskret discret digitalinput 离散 di 1x contact"),
    (Table.COILS, "coil spule bobina bobine 线圈 コイル co 0x do digitaloutput"),
)
_EXACT: Final = {
    "h": Table.HOLDING_REGISTERS, "i": Table.INPUT_REGISTERS, "input": Table.INPUT_REGISTERS,
    "c": Table.COILS, "d": Table.DISCRETE_INPUTS, "4xxxx": Table.HOLDING_REGISTERS,
    "3xxxx": Table.INPUT_REGISTERS, "1xxxx": Table.DISCRETE_INPUTS, "0xxxx": Table.COILS,
    "4xxxxx": Table.HOLDING_REGISTERS, "3xxxxx": Table.INPUT_REGISTERS,
    "analoginput": Table.INPUT_REGISTERS, "analogoutput": Table.HOLDING_REGISTERS,
    "inputregister": Table.INPUT_REGISTERS, "inputregisters": Table.INPUT_REGISTERS,
    "discreteinput": Table.DISCRETE_INPUTS, "inputstatus": Table.DISCRETE_INPUTS, "coilstatus": Table.COILS,
}  # fmt: skip
_BY_CODE: Final = {
    1: Table.COILS, 2: Table.DISCRETE_INPUTS, 3: Table.HOLDING_REGISTERS, 4: Table.INPUT_REGISTERS,
    5: Table.COILS, 6: Table.HOLDING_REGISTERS, 15: Table.COILS, 16: Table.HOLDING_REGISTERS,
    22: Table.HOLDING_REGISTERS, 23: Table.HOLDING_REGISTERS,
}  # fmt: skip
WRITE_CODES: Final = frozenset({5, 6, 15, 16, 22, 23})
_CODE: Final = re.compile(r"(?:fc|f)?(?:0x([0-9a-f]{1,2})|([0-9a-f]{2})h|(\d{1,2}))")
_CODE_FILLERS: Final = word_set("fc function code read write r w and und et y e or")


def function_codes(text: str) -> frozenset[int]:
    """Return the function codes in a cell such as 3, 03, 0x03, FC03 or 03/06/16.

    The set is empty if it contains anything else.
    """
    codes: set[int] = set()
    text = re.sub(r"^(\d+)[.,]0+$", r"\1", text)  # spreadsheets save 4 as 4.0
    for token in re.split(r"[\s,;:/&+.()-]+", fold_text(text)):
        if match := _CODE.fullmatch(token):
            codes.add(int(match[1] or match[2], 16) if match[3] is None else int(match[3]))
        elif token and token not in _CODE_FILLERS:
            return frozenset()
    return frozenset(codes) if codes <= set(_BY_CODE) else frozenset()


def parse_table(text: str) -> Table | None:
    """Return the table that a cell specifies by name or function code, or None if there is
    not exactly one.
    """
    word = normalize_title(text)
    if word in _EXACT:
        return _EXACT[word]
    if codes := function_codes(text):
        tables = {_BY_CODE[code] for code in codes}
        if tables == {Table.HOLDING_REGISTERS, Table.INPUT_REGISTERS}:
            return Table.HOLDING_REGISTERS  # the value can be read with either function
        return tables.pop() if len(tables) == 1 else None
    return find_mentioned_table(text)


def find_mentioned_table(text: str) -> Table | None:
    """Return the table mentioned in a text such as a heading or sheet name, or None if there is not exactly
    one.
    """
    word, tokens = normalize_title(text), set(tokenize_title(text))
    matches = {
        table
        for table, listed in _TABLES
        for keyword in listed.split()
        if _matches_keyword(keyword, word, tokens)
    }
    if Table.DISCRETE_INPUTS in matches:
        matches.discard(Table.INPUT_REGISTERS)
    return matches.pop() if len(matches) == 1 else None


def _matches_keyword(keyword: str, word: str, tokens: set[str]) -> bool:
    is_short = keyword.isascii() and len(keyword) <= 3  # short keywords such as "ir" occur inside many words
    return keyword in tokens if is_short else keyword in word


ORDERS: Final = {
    "big": "ABCD", "bigendian": "ABCD", "be": "ABCD", "msb": "ABCD", "msbfirst": "ABCD", "mswfirst": "ABCD",
    "highwordfirst": "ABCD", "motorola": "ABCD", "1234": "ABCD", "none": "ABCD", "no": "ABCD",
    "little": "CDAB", "swapped": "CDAB", "wordswap": "CDAB", "wordswapped": "CDAB", "lowwordfirst": "CDAB",
    "lswfirst": "CDAB", "word": "CDAB", "3412": "CDAB", "littleendian": "DCBA", "le": "DCBA", "intel": "DCBA",
    "4321": "DCBA", "byteswap": "BADC", "byte": "BADC", "2143": "BADC",
}  # fmt: skip
_WRITABLE: Final = word_set(
    """rw rdwr readwrite w wr wo write writable writeable 1 true yes y ja oui si sim tak rwa writeonly
    readandwrite
    ls lesenschreiben lesenundschreiben schreiben le lectureecriture ecriture lecturaescritura escritura
    letturascrittura scrittura leituraescrita escrita lezenschrijven odczytzapis rwp
    读写 可读写 写 只写 可写 讀寫 読み書き чтениезапись запись"""
)
_READ_ONLY: Final = word_set(
    """r ro rd read readonly lezen lees 0 false no n nein non nie nee l lesen nurlesen lecture lectureseule e
    lectura
    sololectura lettura solalettura leitura somenteleitura alleenlezen odczyt tylkoodczyt constant const
    只读 读 可读 只讀 読み取り 読取専用 чтение толькочтение"""
)


def is_writable(text: str) -> bool | None:
    """Return whether a cell's access right allows writing, or None if it is not recognised."""
    word = normalize_title(text)
    if word in _WRITABLE:
        return True
    if word in _READ_ONLY:
        return False
    codes = function_codes(text)
    return bool(codes & WRITE_CODES) if codes else None
