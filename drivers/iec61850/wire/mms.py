"""The MMS services (ISO 9506-2) that the client uses. Parsers raise ValueError."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, TypeAlias

from drivers.iec61850.wire import data
from drivers.iec61850.wire.association import child
from gateway.kit.driver import ber

Name: TypeAlias = tuple[str, str]
"""A domain and an item. The domain is empty for a name of the whole server or of the association."""

REQUEST, RESPONSE, ERROR, UNCONFIRMED, REJECT = 0xA0, 0xA1, 0xA2, 0xA3, 0xA4
NAME_LIST, READ, WRITE, GET_TYPE, DEFINE_LIST, GET_LIST = 0xA1, 0xA4, 0xA5, 0xA6, 0xAB, 0xAC
VARIABLES, DOMAINS = 0, 9
UNDEFINED, NON_EXISTENT = 4, 10
_SERVICES: Final = {
    NAME_LIST: "GetNameList",
    READ: "Read",
    WRITE: "Write",
    GET_TYPE: "GetVariableAccessAttributes",
    DEFINE_LIST: "DefineNamedVariableList",
    GET_LIST: "GetNamedVariableListAttributes",
}
_ACCESS_ERRORS: Final = (
    "object invalidated", "hardware fault", "temporarily unavailable", "access denied", "object undefined",
    "invalid address", "type unsupported", "type inconsistent", "attribute inconsistent",
    "access unsupported", "no such object", "value invalid",
)  # fmt: skip
_ERROR_CLASSES: Final = (
    "state", "application reference", "definition", "resource", "service", "service preempt",
    "time resolution", "access", "initiate", "conclude", "cancel", "file", "other",
)  # fmt: skip
NO_SUCH_OBJECT: Final = "no such object"
UNSUPPORTED: Final = "access unsupported"
OBJECT_EXISTS: Final = "the object exists"
_ERRORS: Final = {
    (2, 1): NO_SUCH_OBJECT,
    (7, 2): NO_SUCH_OBJECT,
    (2, 5): OBJECT_EXISTS,
    (4, 3): "the response exceeds one message",
    (7, 1): UNSUPPORTED,
    (7, 3): "access denied",
}


def access_error(content: bytes) -> str:
    """Return a DataAccessError in words."""
    code = int.from_bytes(content[:4])
    return _ACCESS_ERRORS[code] if code < len(_ACCESS_ERRORS) else f"access error {code}"


def encode_name(name: Name) -> bytes:
    """Encode an ObjectName."""
    domain, item = name[0].encode("latin-1"), name[1].encode("latin-1")
    if not domain:
        return ber.encode(0x80, item)
    return ber.encode(0xA1, ber.encode(0x1A, domain) + ber.encode(0x1A, item))


def parse_name(element: bytes) -> Name:
    """Parse an ObjectName."""
    start, end = ber.locate(element, 0)
    if element[0] != 0xA1:
        return "", element[start:end].decode("latin-1")
    (_, domain), (_, item) = ber.split(element[start:end])
    return domain.decode("latin-1"), item.decode("latin-1")


def encode_variables(names: Iterable[Name], tag: int = 0xA0) -> bytes:
    """Encode a list of variables."""
    return ber.encode(tag, b"".join(ber.encode(0x30, ber.encode(0xA0, encode_name(name))) for name in names))


def parse_variables(content: bytes) -> list[Name | None]:
    """Parse a list of variables. None stands for an address, or for a part of an array."""
    variables = [ber.split(variable) for _, variable in ber.split(content)]
    return [parse_name(v[0][1]) if len(v) == 1 and v[0][0] == 0xA0 else None for v in variables]


def confirmed(tag: int, invoke_id: int, service: bytes) -> bytes:
    """Return the PDU of a request or a response."""
    return ber.encode(tag, ber.encode(ber.INTEGER, invoke_id) + service)


def name_list(domain: str | None, after: str = "") -> bytes:
    """Request the names of a domain's variables, or of the domains."""
    scope = b"\x80\x00" if domain is None else ber.encode(0x81, domain.encode("latin-1"))
    kind = ber.encode(0xA0, ber.encode(0x80, DOMAINS if domain is None else VARIABLES))
    start = ber.encode(0x82, after.encode("latin-1")) if after else b""
    return ber.encode(NAME_LIST, kind + ber.encode(0xA1, scope) + start)


def parse_name_list(content: bytes) -> tuple[list[str], bool]:
    """Return the names of a response, and whether more follow."""
    names = [name.decode("latin-1") for _, name in ber.split(child(content, 0xA0))]
    return names, any(dict(ber.split(content)).get(0x81, b"\x01"))


def read(names: Iterable[Name]) -> bytes:
    """Request the values of variables."""
    return ber.encode(READ, ber.encode(0xA1, encode_variables(names)))


def write(name: Name, value: bytes) -> bytes:
    """Request to write one variable."""
    return ber.encode(WRITE, encode_variables([name]) + ber.encode(0xA0, value))


def parse_write(content: bytes) -> str:
    """Return why a write failed, or "" if it succeeded."""
    ((tag, result),) = ber.split(content)
    if tag not in {data.FAILURE, 0x81}:
        raise ValueError(f"found the tag {tag:#04x}, expected the result of a write")
    return access_error(result) if tag == data.FAILURE else ""


def get_type(name: Name) -> bytes:
    """Request the type of a variable."""
    return ber.encode(GET_TYPE, ber.encode(0xA0, encode_name(name)))


def get_list(name: Name) -> bytes:
    """Request the members of a data set."""
    return ber.encode(GET_LIST, encode_name(name))


def define_list(name: Name, members: Iterable[Name]) -> bytes:
    """Request to create a data set."""
    return ber.encode(DEFINE_LIST, encode_name(name) + encode_variables(members))


def parse_reply(pdu: bytes) -> tuple[int | None, int, bytes | str]:
    """Return a reply's invoke ID, if it has one, and the service with its content, or 0 with an error."""
    start, end = ber.locate(pdu, 0)
    if pdu[0] == RESPONSE:
        invoke_id, position = ber.read_unsigned(pdu, start)
        start, end = ber.locate(pdu, position)
        return invoke_id, pdu[position], pdu[start:end]
    fields = dict(ber.split(pdu[start:end]))
    number = data.integer(fields[0x80]) if 0x80 in fields else None
    if pdu[0] == REJECT:
        return number, 0, "the relay does not support the request"
    if pdu[0] != ERROR:
        raise ValueError(f"found the PDU {pdu[0]:#04x}, expected a response or a report")
    ((tag, content),) = ber.split(child(fields.get(0xA2, b""), 0xA0))
    kind, code = min(tag & 0x1F, len(_ERROR_CLASSES) - 1), data.integer(content)
    return number, 0, _ERRORS.get((kind, code), f"{_ERROR_CLASSES[kind]} error {code}")


def parse_information(pdu: bytes) -> tuple[list[Name | None] | None, bytes]:
    """Return the variables of an InformationReport, or None if it names a list, and its encoded values."""
    start, _ = ber.locate(pdu, 0, UNCONFIRMED)
    position, _ = ber.locate(pdu, start, 0xA0)
    start, end = ber.locate(pdu, position)
    names = parse_variables(pdu[start:end]) if pdu[position] == 0xA0 else None
    start, end = ber.locate(pdu, end, 0xA0)
    return names, pdu[start:end]


def describe(_direction: str, pdu: bytes) -> tuple[str, str]:
    """Return the digits and a summary of a PDU, for `gateway frames`."""
    try:
        summary = _summarise(pdu)
    except ValueError as error:
        summary = f"malformed: {error}"
    return pdu[:1024].hex(" "), summary[:300] if summary.isprintable() else ascii(summary[:300])


def _summarise(pdu: bytes) -> str:
    if pdu[0] == UNCONFIRMED:
        names, values = parse_information(pdu)
        if names is None:
            return f"report {data.text(child(values, data.VISIBLE))}"
        return f"InformationReport {_format_names(names)}"
    if pdu[0] != REQUEST:
        number, service, content = parse_reply(pdu)
        if isinstance(content, str):
            return f"#{number} error: {content}"
        failure = parse_write(content) if service == WRITE else ""
        return f"#{number} {_SERVICES.get(service, 'unknown')} response {failure}".rstrip()
    number, service, content = parse_reply(bytes([RESPONSE]) + pdu[1:])
    assert isinstance(content, bytes)
    names = []
    if service in {READ, WRITE}:
        names = parse_variables(child(child(content, 0xA1) if service == READ else content, 0xA0))
    elif service != NAME_LIST:
        names = [parse_name(child(content, 0xA0) if service == GET_TYPE else content)]
    return f"#{number} {_SERVICES.get(service, 'unknown')} {_format_names(names)}".rstrip()


def _format_names(names: Iterable[Name | None]) -> str:
    return ", ".join("/".join(filter(None, name)) for name in names if name)
