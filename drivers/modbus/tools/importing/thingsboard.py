"""Import the JSON of the ThingsBoard IoT Gateway's Modbus connector: current `master: slaves` or legacy
`server: devices`.

Based on thingsboard_gateway/config/modbus.json in thingsboard/thingsboard-gateway and on both versions of the
connector's documentation (thingsboard.io/docs/iot-gateway/config/modbus). A write (an attribute update or
RPC) makes the tag at its address writable.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from drivers.modbus.tools.importing.draft_builder import DraftBuilder, at, factor, serial_setting
from drivers.modbus.tools.importing.fields import Fields
from drivers.modbus.wire.pdu import Table
from gateway.config.draft import Draft, DraftDevice, DraftTag
from gateway.config.parsing.jsonc import read_json
from gateway.config.parsing.tree import Mapping, Scalar
from gateway.config.values import duration_text
from gateway.core.errors import ConfigError

_TABLES: Final = {
    1: Table.COILS, 2: Table.DISCRETE_INPUTS, 3: Table.HOLDING_REGISTERS, 4: Table.INPUT_REGISTERS,
    5: Table.COILS, 6: Table.HOLDING_REGISTERS, 15: Table.COILS, 16: Table.HOLDING_REGISTERS,
}  # fmt: skip
_READ: Final = frozenset({1, 2, 3, 4})
_TYPES: Final = {
    **{f"{bits}int": f"int{bits}" for bits in (8, 16, 32, 64)},
    **{f"{bits}uint": f"uint{bits}" for bits in (8, 16, 32, 64)},
    **{f"{bits}float": f"float{bits}" for bits in (16, 32, 64)},
    "int": "int16", "integer": "int32", "long": "int64", "float": "float32", "double": "float64",
    "string": "string", "bits": "bits", "bit": "bits",
}  # fmt: skip
_BY_COUNT: Final = {
    **{name: {1: "int16", 2: "int32", 4: "int64"} for name in ("int", "integer", "long")},
    **{name: {1: "float16", 2: "float32", 4: "float64"} for name in ("float", "double")},
}
"""Legacy types, whose width is given by the number of registers."""
_ORDERS: Final = {
    ("BIG", "BIG"): "ABCD", ("BIG", "LITTLE"): "CDAB", ("LITTLE", "BIG"): "BADC",
    ("LITTLE", "LITTLE"): "DCBA",
}  # fmt: skip
_IGNORED_KEYS: Final = (
    "retries", "retryOnEmpty", "retryOnInvalid", "connectAttemptTimeMs", "connectAttemptCount",
    "waitAfterFailedAttemptsMs", "sendDataOnlyOnChange", "sendDataToThingsBoard", "deviceType",
    "strict", "ignoreSequentialErrors", "uplinkConverter",
    "downlinkConverter", "converter",
)  # fmt: skip


class _Order(NamedTuple):
    """The byte order of a slave."""

    name: str
    is_byte_guessed: bool
    is_word_guessed: bool


def read(data: bytes, file: str) -> Draft:
    """Import a JSON file as a draft. Raises `ConfigError` if it is not valid JSON."""
    builder = DraftBuilder("the ThingsBoard connector", file)
    node = read_json(data, file)
    if not isinstance(node, Mapping):
        raise ConfigError(f"{node.place}: found no mapping, expected master: {{slaves: […]}}")
    root = Fields(node, builder, "the file")
    master, server = root.inner("master"), root.inner("server")
    if master is not None:
        for slave in master.lists("slaves"):
            _slave(slave, slave, builder)
        master.close()
    if server is not None:  # before version 3
        for slave in server.lists("devices"):
            _slave(slave, server, builder)
        _link(server, builder)  # marks the connection keys as used
        server.ignore("byteOrder", "wordOrder", "pollPeriod", *_IGNORED_KEYS)
        server.close()
    if (slave_node := root.get_node("slave")) is not None:
        builder.remark(
            slave_node.place, "slave: serving registers to other clients is not imported: see expose"
        )
    root.ignore("name", "logLevel", "enableRemoteLogging", "id", "configVersion", "reportStrategy")
    root.close()
    return builder.close()


def _slave(fields: Fields, wire: Fields, builder: DraftBuilder) -> None:
    """Import one device. `wire` holds the connection settings, either the device's own or the shared ones."""
    unit = fields.integer("unitId")
    name = fields.text("deviceName", default=f"unit-{unit}")
    if unit is None:
        builder.remark(fields.position, f"'{name}' is skipped: it has no unitId")
        return
    device = builder.device(name, link=_link(wire, builder), unit=unit)
    periods = [fields.integer(key) for key in ("pollPeriod", "timeseriesPollPeriod", "attributesPollPeriod")]
    every_ms = next((period_ms for period_ms in periods if period_ms), None) or wire.integer("pollPeriod")
    scan = builder.scan(every_ms * 10**6) if every_ms else None
    order = _order(fields, wire, builder)
    for section in ("timeseries", "attributes"):
        for tag in fields.lists(section):
            _read_tag(device, tag, builder, order, scan)
    for section in ("attributeUpdates", "rpc"):
        for tag in _written(fields, section):
            _written_tag(device, tag, builder, order, scan)
    fields.ignore("byteOrder", "wordOrder", "reportStrategy", *_IGNORED_KEYS)
    fields.close()


def _written(fields: Fields, section: str) -> list[Fields]:
    """Return the writes of a section, which is a list or, in legacy files, a mapping by name."""
    if not isinstance(fields.node.items.get(section), Mapping):
        return fields.lists(section)
    named = fields.inner(section)
    writes: list[Fields] = []
    for key in named.node.items if named is not None else ():
        write = named.inner(str(key)) if named is not None else None
        if write is not None:
            if not write.has("tag"):
                write.node.put("tag", write.position, Scalar(str(key), write.position))
            writes.append(write)
    return writes


def _order(fields: Fields, wire: Fields, builder: DraftBuilder) -> _Order:
    """Apply ThingsBoard's defaults. They count as guesses, because they differ between its versions."""
    byte = (fields.text("byteOrder") or wire.text("byteOrder")).upper()
    word = (fields.text("wordOrder") or wire.text("wordOrder")).upper()
    default_word = "LITTLE" if wire is fields else "BIG"  # versions with `server: devices` used BIG
    for key, configured, default in (("byteOrder", byte, "LITTLE"), ("wordOrder", word, default_word)):
        if not configured:
            message = f"no {key}: assuming {default}, but ThingsBoard's default depends on its version"
            builder.remark_once(wire.position, f"{message}; verify the values")
    order = _ORDERS.get((byte or "LITTLE", word or default_word))
    if order is None:
        builder.remark(
            fields.position_of("byteOrder"), f"unknown byteOrder {byte} and wordOrder {word}; assuming ABCD"
        )
    return _Order(order or "ABCD", is_byte_guessed=not byte or order is None, is_word_guessed=not word)


def _coding(tag: Fields, builder: DraftBuilder, order: _Order) -> dict[str, Any] | None:
    """Return a tag's address and encoding settings, or None with a remark if they cannot be determined."""
    name, function = tag.text("tag"), tag.integer("functionCode")
    table = _TABLES.get(function or 0)
    address = tag.integer("address")
    given_count = tag.integer("objectsCount", "registerCount")
    count = given_count or 1
    kind = tag.text("type").lower()
    tag.ignore("bitTargetType", "value", "reportStrategy")
    if table is None or address is None:
        actual = f"function code {function}" if table is None else "no address"
        builder.remark(
            tag.position, f"'{name}' is skipped: found {actual}, expected 1 to 6, 15 or 16 and an address"
        )
        return None
    try:
        keys: dict[str, Any] = {"at": at(table, address)}
    except ValueError as error:
        builder.remark(tag.position, f"'{name}' is skipped: {error}")
        return None
    if table.has_bits:
        return keys | ({"type": "bits", "length": count} if count > 1 else {})
    type_name = _BY_COUNT.get(kind, {}).get(given_count or 0) or _TYPES.get(kind)
    if type_name is None:
        builder.remark(tag.position_of("type"), f"'{name}' is skipped: type '{kind}' is not supported")
        return None
    if kind in _BY_COUNT and given_count not in _BY_COUNT[kind]:
        builder.guess(
            tag.position, "type", f"'{name}': type '{kind}' does not specify a width: assuming {type_name}"
        )
    bit = tag.integer("bit")
    if type_name == "bits" and bit is not None:
        message = (
            f"'{name}': ThingsBoard numbers bits differently; bit {bit} is counted from the least "
            "significant bit here"
        )
        builder.guess(tag.position, "address", message)
        return keys | {"type": "bool", "bit": bit}
    keys["type"] = type_name
    if type_name in {"string", "bits"}:
        return keys | {"length": count * (2 if type_name == "string" else 16)}
    if type_name in {"int8", "uint8"}:  # ThingsBoard decodes the first byte on the wire, whatever the order
        return keys | {"byte": "high", "scale": _scale(tag)}
    if order.is_byte_guessed or (order.is_word_guessed and type_name.endswith(("32", "64"))):
        builder.mark_guessed(tag.position, "byte order")
    keys["order"] = order.name if order.name != "ABCD" else None
    return keys | {"scale": _scale(tag)}


def _scale(tag: Fields) -> Any:
    multiplier, divider = tag.number("multiplier"), tag.number("divider")
    # ThingsBoard ignores the multiplier if there is a divider
    value = 1 / divider if divider else multiplier or 1
    return factor(value) if value else None


def _read_tag(
    device: DraftDevice, tag: Fields, builder: DraftBuilder, order: _Order, scan: str | None
) -> None:
    keys = _coding(tag, builder, order)
    if keys is not None:
        builder.tag(device, tag.text("tag"), {**keys, "scan": scan}, tag.position)
        tag.close()


def _written_tag(
    device: DraftDevice, tag: Fields, builder: DraftBuilder, order: _Order, scan: str | None
) -> None:
    if tag.integer("functionCode") in _READ:
        builder.remark(
            tag.position,
            f"'{tag.text('tag')}' is an on-demand read and is not imported: the gateway polls values "
            "continuously",
        )
        return
    keys = _coding(tag, builder, order)
    if keys is None:
        return
    existing = next((candidate for candidate in device.tags.values() if _is_same(candidate, keys)), None)
    if existing is not None:
        existing.keys["write"] = {}
    else:
        builder.tag(device, tag.text("tag"), {**keys, "scan": scan, "write": {}}, tag.position)
    tag.close()


def _is_same(tag: DraftTag, keys: dict[str, Any]) -> bool:
    return all(tag.keys.get(key) == keys.get(key) for key in ("at", "type", "bit", "length"))


def _link(fields: Fields, builder: DraftBuilder) -> str:
    kind, method = fields.text("type", default="tcp").lower(), fields.text("method").lower()
    host, port = fields.text("host"), fields.text("port", default="502")
    link: dict[str, Any] = {"driver": "modbus"}
    settings = [fields.value(key) for key in ("baudrate", "bytesize", "parity", "stopbits")]
    if kind == "serial":
        link["transport"] = "ascii" if method == "ascii" else "rtu"
        link["port"] = port
        link["serial"] = serial_setting(*settings)
    else:
        transport = {"rtu": "rtu_over_tcp", "ascii": "ascii_over_tcp"}.get(method, kind)
        link |= {"transport": transport} if transport != "tcp" else {}
        link["host"] = f"{host}:{port}"
    if (timeout_s := fields.number("timeout")) is not None and timeout_s > 0:
        link["timeout"] = duration_text(int(min(timeout_s, 60) * 1000) * 10**6)
    if (pause_ms := fields.number("delayBetweenRequestsMs")) and pause_ms > 0:
        link["gap"] = duration_text(int(min(pause_ms, 10_000)) * 10**6)
    for key in ("security", "tls"):
        if (node := fields.get_node(key)) is not None:
            builder.remark_once(node.place, f"{key} is not imported: see transport: tls")
    return builder.link(fields.text("name", "deviceName", default=host or port), link)
