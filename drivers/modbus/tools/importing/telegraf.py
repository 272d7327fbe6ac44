"""Import Telegraf's `[[inputs.modbus]]` with configuration_type register, request or metric.

Based on README.md, sample_register.conf, sample_request.conf and sample_metric.conf in plugins/inputs/modbus
of influxdata/telegraf. A slave becomes a device, a field a tag, and `interval` a scan class. Telegraf's tags
become attributes.
"""

from __future__ import annotations

import re
from typing import Any, Final

from drivers.modbus.tools.importing.draft_builder import TABLES, DraftBuilder, at, factor, serial_setting
from drivers.modbus.tools.importing.fields import Fields
from drivers.modbus.wire.pdu import Table
from gateway.config.draft import Draft, DraftDevice
from gateway.config.parsing.toml_tree import read_toml
from gateway.config.parsing.tree import Scalar
from gateway.config.values import NANOSECONDS, duration_text

_ORDERS: Final = {
    "": "ABCD", "AB": "ABCD", "BA": "BADC", "ABCD": "ABCD", "DCBA": "DCBA", "BADC": "BADC", "CDAB": "CDAB",
}  # fmt: skip
_TYPES: Final = {
    "INT8L": ("int8", "low"), "INT8H": ("int8", "high"), "UINT8L": ("uint8", "low"),
    "UINT8H": ("uint8", "high"), "INT16": ("int16", None), "UINT16": ("uint16", None),
    "INT32": ("int32", None), "UINT32": ("uint32", None),
    "INT64": ("int64", None), "UINT64": ("uint64", None), "FLOAT16": ("float16", None),
    "FLOAT32": ("float32", None), "FLOAT64": ("float64", None), "FLOAT16-IEEE": ("float16", None),
    "FLOAT32-IEEE": ("float32", None), "FLOAT64-IEEE": ("float64", None),
}  # fmt: skip
_LISTS: Final = {
    "discrete_inputs": Table.DISCRETE_INPUTS,
    "coils": Table.COILS,
    "holding_registers": Table.HOLDING_REGISTERS,
    "input_registers": Table.INPUT_REGISTERS,
}
_DURATION: Final = re.compile(r"(\d+(?:\.\d+)?)(us|µs|ms|s|m|h|d|$)")
_MODES: Final = {
    "": "", "auto": "", "tcp": "tcp", "rtuovertcp": "rtu_over_tcp", "asciiovertcp": "ascii_over_tcp",
    "rtu": "rtu", "ascii": "ascii",
}  # fmt: skip


def read(data: bytes, file: str) -> Draft:
    """Import a TOML file as a draft. Raises `ConfigError` if it is not valid TOML."""
    builder = DraftBuilder("the Telegraf configuration", file)
    root = Fields(read_toml(data, file), builder, "the file")
    inputs = root.inner("inputs")
    agent = root.inner("agent")
    interval = agent.text("interval") if agent is not None else ""
    for name in ("agent", "outputs", "global_tags", "processors", "aggregators"):
        root.ignore(name)
    if inputs is not None:
        for plugin in inputs.lists("modbus"):
            _plugin(plugin, builder, interval)
        inputs.close()
    root.close()
    return builder.close()


class _Plugin:
    """One `[[inputs.modbus]]` section, with its link and devices."""

    def __init__(self, fields: Fields, builder: DraftBuilder, interval: str) -> None:
        self.fields = fields
        self.builder = builder
        self.name = fields.text("name", "alias", default="modbus")
        self.link = builder.link(self.name, _link(fields, builder))
        every_ns = _duration_ns(fields.text("interval") or interval)
        self.scan = builder.scan(every_ns) if every_ns else None

    def device(self, unit: int, holder: Fields) -> DraftDevice:
        """Return the device of a slave. The Telegraf tags of the plugin or request become its attributes."""
        devices_before = len(self.builder.draft.devices)
        device = self.builder.device(self.name, link=self.link, unit=unit)
        tags = holder.inner("tags")
        if tags is not None:
            attributes = {key: tags.text(key) for key in tags.node.items if isinstance(key, str)}
            if len(self.builder.draft.devices) > devices_before:
                device.keys["attributes"] = attributes
            elif device.keys.get("attributes", {}) != attributes:
                self.builder.remark(
                    tags.position, f"different tags for the same slave {unit} are not imported"
                )
        return device

    def add(self, device: DraftDevice, field: Fields, table: Table, keys: dict[str, Any]) -> None:
        """Add one field as a tag."""
        name = field.text("name")
        field.ignore("output", "data_type")
        if not name:
            self.builder.remark(field.position, "a field without a name is skipped")
            return
        if name in device.tags and (measurement := field.text("measurement")):
            name = f"{measurement}-{name}"
        address = keys.pop("address")
        if address is None:
            self.builder.remark(field.position, f"'{name}' is skipped: it has no address")
            return
        try:
            address_text = at(table, address)
        except ValueError as error:
            self.builder.remark(field.position, f"'{name}' is skipped: {error}")
            return
        field.ignore("measurement")
        self.builder.tag(device, name, {"at": address_text, **keys, "scan": self.scan}, field.position)
        field.close()


def _plugin(fields: Fields, builder: DraftBuilder, interval: str) -> None:
    plugin = _Plugin(fields, builder, interval)
    kind = fields.text("configuration_type", default="register")
    unit = fields.integer("slave_id")
    if kind == "register" and unit is None:
        builder.remark(fields.position, f"'{plugin.name}' is skipped: it has no slave_id")
        return
    if kind == "register":
        device = plugin.device(unit or 0, fields)
        for key, table in _LISTS.items():
            for field in fields.lists(key):
                _register_field(plugin, device, field, table)
    elif kind in {"request", "metric"}:
        for holder in fields.lists(kind):
            _request_or_metric(plugin, holder, unit)
    else:
        builder.remark(fields.position_of("configuration_type"), f"unknown configuration_type '{kind}'")
    fields.ignore("debug_connection", "busy_retries", "busy_retries_wait", "exclude_register_type_tag")
    fields.close()


def _register_field(plugin: _Plugin, device: DraftDevice, field: Fields, table: Table) -> None:
    node = field.get_node("address")
    listed = [item.value for item in getattr(node, "items", ()) if isinstance(item, Scalar)] if node else []
    addresses = [value for value in listed if isinstance(value, int)]
    if not addresses or addresses != list(range(addresses[0], addresses[0] + len(addresses))):
        plugin.builder.remark(
            field.position, f"'{field.text('name')}' is skipped: its registers are not consecutive"
        )
        return
    keys: dict[str, Any] = {"address": addresses[0]}
    if not table.has_bits:
        kind = field.text("data_type").upper()
        if kind in {
            "FIXED",
            "UFIXED",
            "FLOAT32",
        }:  # integers with one register per listed address
            kind = f"{'' if kind == 'FIXED' else 'U'}INT{16 * len(addresses)}"
        keys |= _coding(plugin.builder, field, kind, field.text("byte_order"))
        if kind == "STRING":
            keys["length"] = 2 * len(addresses)
        if kind == "BIT":
            keys["bit"] = field.integer("bit")
    plugin.add(device, field, table, keys)


def _request_or_metric(plugin: _Plugin, holder: Fields, unit: int | None) -> None:
    """Import one request or metric section."""
    slave_id = holder.integer("slave_id")
    slave = unit if slave_id is None else slave_id
    if slave is None:
        plugin.builder.remark(holder.position, "a request without slave_id is skipped")
        return
    device = plugin.device(slave, holder)
    order, register = holder.text("byte_order"), holder.text("register")
    measurement = holder.text("measurement")
    for field in holder.lists("fields"):
        if field.flag("omit", default=False):
            continue
        name = field.text("register", default=register or "holding")
        table = TABLES.get(name)
        if table is None:
            plugin.builder.remark(
                field.position, f"'{field.text('name')}' is skipped: unknown table '{name}'"
            )
            continue
        if measurement and "measurement" not in field.node.items:
            field.node.put(
                "measurement", holder.position_of("measurement"), Scalar(measurement, holder.position)
            )
        keys: dict[str, Any] = {"address": field.integer("address")}
        if not table.has_bits:
            kind = field.text("type").upper()
            keys |= _coding(plugin.builder, field, kind, order)
            if kind == "STRING":
                keys["length"] = 2 * (field.integer("length") or 1)
            if kind == "BIT":
                keys["bit"] = field.integer("bit")
        field.ignore("type", "scale")
        plugin.add(device, field, table, keys)
    holder.ignore("optimization", "optimization_max_register_fill")
    holder.close()


def _coding(builder: DraftBuilder, field: Fields, kind: str, order: str) -> dict[str, Any]:
    order_name = _ORDERS.get(order.upper())
    if order_name is None:
        builder.guess(
            field.position,
            "byte order",
            f"'{field.text('name')}': unknown byte order '{order}'; assuming ABCD",
        )
        order_name = "ABCD"
    keys: dict[str, Any] = {}
    if kind == "STRING":
        keys["type"] = "string"
    elif kind == "BIT":
        keys["type"] = "bool"
    elif kind in _TYPES:
        keys["type"], half = _TYPES[kind]
        keys["byte"] = half if half == "high" else None
        number = field.number("scale")
        keys["scale"] = factor(number) if number else None
    else:
        keys["type"] = kind or None
    return keys | ({"order": order_name} if order_name != "ABCD" else {})


def _link(fields: Fields, builder: DraftBuilder) -> dict[str, Any]:
    controller = fields.text("controller")
    mode = _MODES.get(fields.text("transmission_mode").lower())
    if mode is None:
        builder.remark(
            fields.position_of("transmission_mode"), "unknown transmission_mode; using the default"
        )
    scheme, _, rest = controller.partition("://")
    link: dict[str, Any] = {"driver": "modbus"}
    if scheme in {"tcp", "udp"}:
        transport = mode or scheme
        link |= {"transport": transport} if transport != "tcp" else {}
        link["host"] = rest
    else:
        link["transport"] = mode or "rtu"
        link["port"] = rest if scheme == "file" else controller
        keys = ("baud_rate", "data_bits", "parity", "stop_bits")
        link["serial"] = serial_setting(*(fields.value(key) for key in keys))
        rs485 = fields.get_node("rs485")
        if rs485 is not None:
            builder.remark(rs485.place, "rs485 is not imported: see rs485 in docs/reference/configuration.md")
    fields.ignore("baud_rate", "data_bits", "parity", "stop_bits")
    if timeout := _duration(fields, "timeout", builder):
        link["timeout"] = timeout
    workarounds = fields.inner("workarounds")
    if workarounds is not None:
        if pause := _duration(workarounds, "pause_after_connect", builder):
            link["pause_after_connect"] = pause
        if pause := _duration(workarounds, "pause_between_requests", builder):
            link["gap"] = pause
        if workarounds.flag("one_request_per_field", default=False):
            link["max_hole"] = 0
        workarounds.close()
    return link


def _duration(fields: Fields, key: str, builder: DraftBuilder) -> str | None:
    """Convert a duration to the gateway's notation.

    Return None if it is unset or, with a remark, if it is invalid.
    """
    text = fields.text(key)
    if not text or text.strip("0.smhu") == "":
        return None
    if found_ns := _duration_ns(text):
        return duration_text(found_ns)
    builder.remark(
        fields.position_of(key), f"{key} is '{text}', expected a duration such as 500ms: it is not imported"
    )
    return None


def _duration_ns(text: str) -> int:
    """Parse a Go duration such as 1m30s or 1.5s, or plain seconds. Return 0 for empty or invalid text."""
    parts = _DURATION.findall(text)
    if "".join(number + unit for number, unit in parts) != text:
        return 0
    return sum(
        round(float(number) * NANOSECONDS.get(unit.replace("µ", "u"), 10**9)) for number, unit in parts
    )
