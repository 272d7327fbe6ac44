"""Map vendors' type names to the gateway's types."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from drivers.modbus.tools.importing.table.column_titles import (
    fold_text,
    normalize_title,
    tokenize_title,
    word_set,
)

_ALIASES: Final = {
    "bool": "bool", "boolean": "bool", "bit": "bool", "coil": "bool", "binary": "bool", "digital": "bool",
    "char": "int8", "byte": "uint8", "sint": "int8", "usint": "uint8",
    "short": "int16", "int": "int16", "integer": "int16", "signed": "int16", "ganzzahl": "int16",
    "entier": "int16", "entero": "int16", "intero": "int16", "inteiro": "int16",
    "word": "uint16", "uint": "uint16", "ushort": "uint16", "unsigned": "uint16", "enum": "uint16",
    "enumeration": "uint16", "bitmap": "uint16", "bitfield": "uint16", "bitmask": "uint16", "flags": "uint16",
    "unsignedint": "uint16", "unsignedinteger": "uint16", "unsignedshort": "uint16", "unsignedword": "uint16",
    "signedint": "int16", "signedinteger": "int16", "signedshort": "int16", "signedword": "int16",
    "long": "int32", "dint": "int32", "longint": "int32", "signedlong": "int32", "doubleint": "int32",
    "dword": "uint32", "udint": "uint32", "ulong": "uint32", "unsignedlong": "uint32", "doubleword": "uint32",
    "ulongint": "uint32",
    "lint": "int64", "llong": "int64", "longlong": "int64", "ulint": "uint64", "qword": "uint64",
    "lword": "uint64",
    "float": "float32", "real": "float32", "single": "float32", "ieee": "float32", "ieee754": "float32",
    "floatingpoint": "float32", "singlefloat": "float32", "floatsingle": "float32", "gleitkomma": "float32",
    "flottant": "float32", "virgulaflutuante": "float32", "zmiennoprzecinkowa": "float32",
    "floatieee754": "float32", "ieee754float": "float32", "ieeefloat": "float32", "floatieee": "float32",
    "double": "float64", "lreal": "float64", "doublefloat": "float64", "doubleprecision": "float64",
    "bcd": "bcd16", "lbcd": "bcd32", "sunssf": "int16",
    "text": "string", "string": "string", "str": "string", "ascii": "string", "chararray": "string",
    "utf8": "string", "asciistring": "string", "zeichenkette": "string", "chaine": "string",
    "cadena": "string", "stringa": "string", "texto": "string", "tekst": "string",
    "无符号": "uint16", "有符号": "int16", "无符号整型": "uint16", "有符号整型": "int16",
    "整型": "int16", "整数": "int16",
    "浮点": "float32", "浮点数": "float32", "浮点型": "float32", "字符串": "string",
    "字符": "string", "布尔": "bool",
    "文字列": "string", "符号なし": "uint16", "符号付き": "int16", "浮動小数点": "float32",
}  # fmt: skip
_NATIVE_TYPES: Final = word_set(
    """bool int8 uint8 int16 uint16 int24 uint24 int32 uint32 int48 uint48 int64 uint64 float16 float32
    float64 bcd16 bcd32 bcd64 mod10k32 mod10k48 mod10k64 bits unix32 ti081 ymdhms string"""
)
_ALWAYS_WIDE: Final = word_set("dint udint lint ulint real lreal usint double qword dword lword")
_CUSTOMARY_WIDTH: Final = word_set(
    "char byte sint short ushort word unsignedshort unsignedword signedshort signedword bcd sunssf"
)
_UNSIGNED: Final = (
    "unsigned", "unsign", "vorzeichenlos", "ohnevorzeichen", "nonsigne", "sinsigno", "senzasegno", "semsinal",
    "bezznaku", "без знака", "无符号", "符号なし",
)  # fmt: skip
_SIGNED: Final = (
    "signed", "mitvorzeichen", "vorzeichenbehaftet", "signe", "consigno", "consegno", "comsinal", "zeznakiem",
    "有符号", "符号付",
)  # fmt: skip
_FLOATS: Final = (
    "float",
    "real",
    "ieee",
    "gleitkomma",
    "flottant",
    "浮点",
    "浮動",
    "floating",
    "single",
    "fp32",
)
_INTEGER_WORDS: Final = (
    "uint", "int", "word", "enum", "bitmap", "bitfield", "bitmask", "flags", "flag", "integer", "entier",
    "entero", "intero", "inteiro", "ganzzahl", "acc", "unit", "整", "dword", "long", "register",
    "bits", "bit",
)  # fmt: skip
_SHORT: Final = re.compile(r"(u|s|i|f|ui|si|uint|int|sint|float|real)(8|16|24|32|48|64)(u|s)?")
_SUFFIXES: Final = {"be": "ABCD", "le": "DCBA", "sw": "CDAB", "ws": "CDAB", "sb": "BADC", "bs": "BADC"}
_LENGTH: Final = re.compile(
    r"[\[(\s._*x-]?\s*(\d{1,3})\s*(?:(?:char|chars|character|characters|byte|bytes)\b)?\s*[\])]?\s*$"
)


class Type(NamedTuple):
    """A gateway type.

    `is_wide` means that the vendor's name fixes the width, so a register count cannot change it.
    """

    name: str
    is_wide: bool = True
    order: str | None = None
    length: int | None = None

    @property
    def is_float(self) -> bool:
        """Whether this is a floating-point type, which is always signed."""
        return self.name.startswith("float")

    def with_sign(self, *, is_signed: bool) -> Type:
        """Return the signed or unsigned integer type of the same width.

        Other types are returned unchanged.
        """
        if not self.name.startswith(("int", "uint")):
            return self
        width = self.name.lstrip("uint")
        return self._replace(name=f"int{width}" if is_signed else f"uint{width}")


def parse_type(text: str) -> Type | None:
    """Return the type that a cell names, or None if there is no equivalent."""
    normalised = fold_text(text).strip()
    word = normalize_title(normalised)
    if word in _NATIVE_TYPES:
        return Type(word)
    if word in _ALIASES:
        return Type(
            _ALIASES[word], is_wide=_ALIASES[word] in {"bool", "string", "bcd32"} or word in _ALWAYS_WIDE
        )
    for suffix, order in _SUFFIXES.items():
        if word.endswith(suffix) and (base := _parse_short_type(word.removesuffix(suffix))) is not None:
            return base._replace(order=order)
    return _text_type(normalised) or _parse_short_type(word) or _parse_spelled_out_type(normalised)


def is_width_ambiguous(text: str, kind: Type) -> bool:
    """Return whether vendors use this name for integers of several widths, such as integer, long or enum."""
    return not (kind.is_wide or kind.is_float or normalize_title(text) in _CUSTOMARY_WIDTH)


def is_sign_ambiguous(text: str) -> bool:
    """Return whether a name gives only a width: 16 bit, 2 words."""
    return re.fullmatch(r"\d+(?:bits?|words?|registers?)", normalize_title(text)) is not None


def _parse_short_type(word: str) -> Type | None:
    if word in _NATIVE_TYPES:
        return Type(word)
    if word in {"float", "double"}:
        return Type(_ALIASES[word], is_wide=word == "double")
    match = _SHORT.fullmatch(word)
    if match is None:
        return None
    kind, bits, suffix = match.groups()
    if kind in {"f", "float", "real"}:
        return _sized_type("float", int(bits))
    return _sized_type("uint" if kind.startswith("u") or suffix == "u" else "int", int(bits))


def _text_type(normalised: str) -> Type | None:
    """Parse a string type with a length, such as STR32, STRING[16], ascii.7 or char(12)."""
    match = _LENGTH.search(normalised)
    if match is None:
        return None
    word = normalize_title(normalised[: match.start()])
    if _ALIASES.get(word) == "string" or word in {"char", "chars"}:
        return Type("string", length=int(match[1]))
    return None


def _parse_spelled_out_type(normalised: str) -> Type | None:
    """Parse a spelled-out type, such as "16-bit unsigned integer", "Float (32 bit)" or "unsigned int 2
    bytes".
    """
    joined = normalize_title(normalised)
    numbers = {int(digits) for digits in re.findall(r"\d+", normalised.replace("754", ""))}
    if len(numbers) > 1:
        return None
    bits = numbers.pop() if numbers else 0
    if re.search(r"\d\s*-?\s*(byte|octet)", normalised):
        bits *= 8
    elif re.search(r"\d\s*-?\s*(word|regist|mot\b)", normalised):
        bits *= 16
    rest = re.sub(r"\d+", "", joined)
    if any(keyword in rest for keyword in _FLOATS):
        return _sized_type("float", bits) if bits else Type("float32", is_wide=False)
    is_unsigned = any(normalize_title(keyword) in rest for keyword in _UNSIGNED)
    is_signed = not is_unsigned and any(keyword in rest for keyword in _SIGNED)
    is_integer = (
        any(keyword in tokenize_title(re.sub(r"\d+", " ", normalised)) for keyword in _INTEGER_WORDS)
        or is_signed
        or is_unsigned
    )
    if not is_integer:
        return None
    is_int = (
        any(keyword in rest for keyword in ("int", "entier", "ganz", "整", "long")) and "uint" not in rest
    )
    kind = "int" if is_signed or (is_int and not is_unsigned) else "uint"
    return _sized_type(kind, bits) if bits else Type(f"{kind}16", is_wide=False)


def _sized_type(kind: str, bits: int) -> Type | None:
    name = f"{kind}{bits}"
    return Type(name) if name in _NATIVE_TYPES else None


def with_registers(base: Type, registers: int) -> Type | None:
    """Return the type resized to `registers` if its name allows that, or None if the two contradict each
    other.
    """
    kind = base.name.rstrip("0123456789")
    if base.name in {"string", "bool", "bits"} or registers < 1:
        return base
    if not base.is_wide and kind in {"int", "uint", "float", "bcd"}:
        return _sized_type(kind, 16 * registers)
    return base if register_count(base.name) == registers else None


def register_count(name: str) -> int:
    """Return the number of registers that a type occupies, or 1 if it has no fixed width."""
    match = re.search(r"(\d+)$", name)
    return max(1, (int(match[1]) + 15) // 16) if match and name != "ti081" else 1
