"""Import Home Assistant's Modbus integration, from a `configuration.yaml` with `modbus:` or from the hub list
alone.

Based on source/_integrations/modbus.markdown in home-assistant/home-assistant.io. A hub becomes a link and
each of its slaves a device. An entity becomes one or more tags: a switch may have a separate state, and a
climate entity has a target and a mode.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from drivers.modbus.tools.importing.draft_builder import (
    TABLES,
    DraftBuilder,
    at,
    scale_setting,
    serial_setting,
)
from drivers.modbus.tools.importing.fields import Fields, to_number
from drivers.modbus.tools.importing.homeassistant_files import HomeAssistantFiles
from drivers.modbus.tools.importing.homeassistant_structure import Member, is_native, parse_structure
from drivers.modbus.wire.pdu import Table
from gateway.config.draft import Draft, DraftDevice
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence
from gateway.config.values import duration_text
from gateway.core.errors import ConfigError

_TYPES: Final = {
    "int": "int16", "integer": "int16", "uint": "uint16", "float": "float32",
    **{name: name for name in (
        "int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64", "float16", "float32",
        "float64", "string",
    )},
}  # fmt: skip
_BY_COUNT: Final = {
    "int": {1: "int16", 2: "int32", 4: "int64"}, "uint": {1: "uint16", 2: "uint32", 4: "uint64"},
    "float": {1: "float16", 2: "float32", 4: "float64"},
}  # fmt: skip
_ORDERS: Final = {"": "ABCD", "none": "ABCD", "word": "CDAB", "byte": "BADC", "word_byte": "DCBA"}
# register count by the last digit of a type: int8, int16, int32, int64
_REGISTERS: Final = {"8": 1, "6": 1, "2": 2, "4": 4}
_INPUTS: Final = TABLES | {
    "discrete_input": Table.DISCRETE_INPUTS, "coils": Table.COILS, "holdings": Table.HOLDING_REGISTERS,
}  # fmt: skip
_DISPLAY_KEYS: Final = (
    "unique_id", "device_class", "state_class", "precision", "icon", "lazy_error_count", "temp_step",
    "temperature_unit", "state_opening", "state_closing", "count",
)  # fmt: skip
_STATE_CLASSES: Final = frozenset({"measurement", "total", "total_increasing"})
_NAN_BITS: Final = 0x7F800000  # float32 bit patterns from this value upwards are not finite
_SLAVE: Final = ("slave", "device_address", "unit")
_RETRY_KEYS: Final = (
    "close_comm_on_error",
    "retries",
    "retry_on_empty",
)  # the gateway reconnects and retries automatically
_TARGET: Final = ("target_temp_register", "max_temp", "min_temp", "target_temp_write_registers")


def read(data: bytes, file: str) -> Draft:
    """Import a YAML file and its includes as a draft. Raises `ConfigError` if it is not valid YAML."""
    builder = DraftBuilder("the Home Assistant configuration", file)
    files = HomeAssistantFiles(file, builder)
    node = files.read(data, file)
    if node is None:
        raise ConfigError(f"{file}:1:1: found nothing, expected modbus:")
    for hub in _hubs(node, files, builder):
        _hub(Fields(hub, builder, "the hub"), builder)
    return builder.close()


def _hubs(node: Node, files: HomeAssistantFiles, builder: DraftBuilder) -> Iterator[Mapping]:
    """Yield the hubs of a file: those under `modbus:` or in packages, or a bare list of hubs."""
    if not isinstance(node, Mapping):
        yield from _list_hubs(files.follow(node), builder)
        return
    has_modbus = False
    for key, child in node.items.items():
        if str(key).split(" ")[0] == "modbus":  # a labelled key such as "modbus solar:" also counts
            has_modbus = True
            yield from _list_hubs(files.follow(child), builder)
        elif key == "homeassistant" and isinstance(core := files.open(child), Mapping):
            packages = files.open(core.items.get("packages", Scalar(None, core.place)))
            for package in packages.items.values() if isinstance(packages, Mapping) else ():
                content = files.open(package)
                if isinstance(content, Mapping) and any(
                    str(content_key).startswith("modbus") for content_key in content.items
                ):
                    has_modbus = True
                    yield from _hubs(content, files, builder)
    if has_modbus:
        return
    if set(node.items) & {*_PLATFORMS, "host", "port"}:
        yield from _list_hubs(files.follow(node), builder)
    else:
        message = "found no 'modbus:' in this file or its packages: import the file that contains it"
        builder.remark(node.place, message)


def _list_hubs(node: Node, builder: DraftBuilder) -> Iterator[Mapping]:
    for hub in node.items if isinstance(node, Sequence) else [node]:
        if not isinstance(hub, Mapping):
            continue
        if "address" in hub.items:
            name = hub.items.get("name", hub)
            label = name.value if isinstance(name, Scalar) else "an entity"
            builder.remark(
                hub.place,
                f"'{label}' is skipped: its hub is defined in the file with 'modbus:'; import that file",
            )
        else:
            yield hub


def _hub(hub: Fields, builder: DraftBuilder) -> None:
    name = hub.text("name", default="modbus")
    link = builder.link(name, _link(hub))
    for platform, read_entity in _PLATFORMS.items():
        for entity in hub.lists(platform):
            unit = entity.integer(*_SLAVE)
            # already reported; using the default unit would be a guess
            if unit is None and any(map(entity.has, _SLAVE)):
                builder.remark(entity.position, f"'{entity.text('name')}' is skipped: its slave is unknown")
                continue
            if unit is None:
                message = (
                    "entities without a slave are read from unit 0; if the device does not respond, try 1"
                )
                builder.guess_for_all(entity.position, "slave", message)
            device = builder.device(
                name if unit in {None, 0, 1} else f"{name}-{unit}", link=link, unit=unit or 0
            )
            _Entity(entity, device, builder).convert(read_entity)
    hub.ignore(*_RETRY_KEYS, "method", "baudrate", "bytesize", "parity", "stopbits", "host", "port")
    hub.close()


def _link(hub: Fields) -> dict[str, Any]:
    kind = hub.text("type", default="tcp")
    link: dict[str, Any] = {"driver": "modbus"}
    if kind == "serial":
        link["transport"] = "ascii" if hub.text("method") == "ascii" else "rtu"
        link["port"] = hub.text("port")
        link["serial"] = serial_setting(
            *(hub.value(key) for key in ("baudrate", "bytesize", "parity", "stopbits"))
        )
    else:
        link |= {"udp": {"transport": "udp"}, "rtuovertcp": {"transport": "rtu_over_tcp"}}.get(kind, {})
        link["host"] = f"{hub.text('host')}:{hub.text('port', default='502')}"
    if timeout_s := hub.number("timeout"):
        link["timeout"] = duration_text(int(min(max(timeout_s, 0.01), 60) * 1000) * 10**6)
    if delay_s := hub.number("delay"):
        link["pause_after_connect"] = duration_text(int(min(max(delay_s, 0), 300) * 1000) * 10**6)
    if pause_ms := hub.integer("message_wait_milliseconds"):
        link["gap"] = duration_text(pause_ms * 10**6)
    return link


class _Entity:
    """Converts one entity to tags."""

    def __init__(self, fields: Fields, device: DraftDevice, builder: DraftBuilder) -> None:
        self.fields = fields
        self.device = device
        self.builder = builder
        self.name = fields.text("name", default="entity")
        every_s = fields.number("scan_interval")
        if every_s == 0:
            message = f"'{self.name}': scan_interval 0 (on demand only) is not imported"
            builder.remark(fields.position_of("scan_interval"), message)
        self.scan = builder.scan(int((every_s or 15) * 10**9)) if every_s != 0 else None

    def convert(self, read_entity: Callable[[_Entity], None]) -> None:
        """Import the entity, and add a remark for each key that was not used."""
        tags_before = len(self.device.tags)
        read_entity(self)
        self.fields.ignore("address", *_DISPLAY_KEYS)
        if len(self.device.tags) > tags_before:
            self.fields.close()

    def table(self, key: str, otherwise: str) -> Table | None:
        """Return the table that `key` names, or None with a remark if it is unknown."""
        name = self.fields.text(key, default=otherwise)
        table = _INPUTS.get(name)
        if table is None:
            self.builder.remark(
                self.fields.position_of(key), f"'{self.name}' is skipped: unknown table '{name}'"
            )
        return table

    def add(self, suffix: str, table: Table | None, address: int | None, keys: dict[str, Any]) -> None:
        """Add one tag for the entity."""
        if table is None:
            return
        try:
            address_text = at(table, -1 if address is None else address)
        except ValueError as error:
            self.builder.remark(self.fields.position, f"'{self.name}' is skipped: {error}")
            return
        settings = {"at": address_text, **keys, "scan": self.scan}
        self.builder.tag(self.device, self.name + suffix, settings, self.fields.position)

    def members(self) -> list[Member]:
        """Return the values in the entity's registers, with type, order and scale.

        The list is empty if the entity is skipped.
        """
        fields = self.fields
        kind, structure, swap = (
            fields.text("data_type", default="int16"),
            fields.text("structure"),
            fields.text("swap"),
        )
        order = _ORDERS.get(swap)
        if order is None:
            order = "ABCD"
            self.builder.mark_guessed(fields.position, "byte order")
            self.builder.remark(
                fields.position_of("swap"), f"'{self.name}': unknown swap '{swap}'; assuming no swap"
            )
        if structure and not fields.has("data_type"):
            kind = "custom"
            message = f"'{self.name}' has a structure without data_type: assuming custom"
            self.builder.guess(fields.position, "type", message)
        try:
            members = parse_structure(structure, order) if kind == "custom" else [self._single(kind, order)]
        except ValueError as error:
            setting = f"structure '{structure}'" if kind == "custom" else f"data_type '{kind}'"
            self.builder.remark(
                fields.position_of("data_type"), f"'{self.name}' is skipped: {setting} {error}"
            )
            return []
        if kind == "custom" and is_native(structure):
            message = f"'{self.name}': structure '{structure}' has no > or <: assuming little-endian"
            self.builder.guess(fields.position, "byte order", message)
        for _, keys in members:
            if keys["type"] != "string":
                keys["scale"] = scale_setting(fields.number("scale") or 1, fields.number("offset") or 0)
                keys["unit"] = fields.text("unit_of_measurement") or None
                keys["invalid"] = _invalid(fields.number("nan_value"), keys["type"])
        return members

    def _single(self, kind: str, order: str) -> Member:
        count = self.fields.integer("count")
        type_name = _BY_COUNT.get(kind, {}).get(count or 0) or _TYPES.get(kind)
        if type_name is None:
            raise ValueError("is not supported")
        if kind != type_name and count not in _BY_COUNT.get(kind, {}):
            message = f"'{self.name}': data_type '{kind}' does not specify a width: assuming {type_name}"
            self.builder.guess(self.fields.position, "type", message)
        if type_name == "string":
            swapped = {"byte": "little"} if order in {"BADC", "DCBA"} else None
            return Member(0, {"type": type_name, "length": 2 * (count or 1), "order": swapped})
        return Member(0, {"type": type_name, "order": order if order != "ABCD" else None})


def _invalid(nan: float | None, type_name: str) -> list[float] | None:
    if nan is None or (type_name.startswith("float") and nan >= _NAN_BITS):  # NaN is always invalid
        return None
    return [nan]


def _state_class_override(fields: Fields) -> dict[str, str] | None:
    """Return the `state_class` to pass on to Home Assistant, if it differs from the one that the unit
    implies.
    """
    state_class, unit = fields.text("state_class"), fields.text("unit_of_measurement")
    usual = "total_increasing" if unit.endswith("Wh") else "measurement"
    return {"state_class": state_class} if state_class in _STATE_CLASSES - {usual} else None


def _sensor(entity: _Entity) -> None:
    members = entity.members()
    if not members:
        return
    table, address = entity.table("input_type", "holding"), entity.fields.integer("address")
    for number, (offset, keys) in enumerate(members, 1):
        keys["home_assistant"] = _state_class_override(entity.fields)
        if len(members) == 1 and (further := entity.fields.integer("slave_count", "virtual_count")):
            registers = _REGISTERS.get(keys["type"][-1], 1)
            keys["repeat"] = {"count": further + 1, "stride": registers, "first": 0}
        entity.add(
            f" {number}" if len(members) > 1 else "",
            table,
            None if address is None else address + offset,
            keys,
        )


def _binary_sensor(entity: _Entity) -> None:
    table = entity.table("input_type", "coil")
    keys: dict[str, Any] = {"bit": 0} if table is not None and not table.has_bits else {}
    further = entity.fields.integer("slave_count", "virtual_count")
    if further:
        keys["repeat"] = {
            "count": further + 1,
            "stride": 1,
            "first": 0,
            **({"over": "bit"} if "bit" in keys else {}),
        }
    entity.add("", table, entity.fields.integer("address"), keys)


def _switch(entity: _Entity) -> None:
    fields = entity.fields
    table, address = entity.table("write_type", "holding"), fields.integer("address")
    on, off = fields.integer("command_on"), fields.integer("command_off")
    verify = fields.inner("verify")
    read_table, read_address = table, address
    if verify is not None:
        read_table = _INPUTS.get(verify.text("input_type"), table)
        verify_address = verify.integer("address")
        read_address = address if verify_address is None else verify_address
        delay = verify.number("delay")
        if delay:
            entity.builder.remark(
                verify.position_of("delay"),
                f"'{entity.name}': the delay before reading its state is not imported",
            )
        states = verify.integer("state_on"), verify.integer("state_off")
        if (read_table, read_address) != (table, address):
            keys = _states(
                read_table,
                *(
                    state if state is not None else command
                    for state, command in zip(states, (on, off), strict=True)
                ),
            )
            entity.add(" state", read_table, read_address, keys)
        verify.close()
    write = (
        {"verify": "readback"}
        if fields.has("verify") and (read_table, read_address) == (table, address)
        else {}
    )
    entity.add("", table, address, {**_states(table, on, off), "write": write})


def _states(table: Table | None, on: int | None, off: int | None) -> dict[str, Any]:
    if table is None or table.has_bits:
        return {}
    return {"type": "uint16", "enum": {off or 0: "off", 1 if on is None else on: "on"}}


def _climate(entity: _Entity) -> None:
    fields = entity.fields
    members = entity.members()
    if len(members) != 1 or members[0].offset:
        if members:
            entity.builder.remark(
                fields.position, f"'{entity.name}' is skipped: its structure has more than one value"
            )
        return
    keys = members[0].keys
    keys["unit"] = keys.get("unit") or ("°F" if fields.text("temperature_unit") == "F" else "°C")
    entity.add(" temperature", entity.table("input_type", "holding"), fields.integer("address"), keys)
    low, high = fields.number("min_temp"), fields.number("max_temp")
    write = {"min": 5 if low is None else low, "max": 35 if high is None else high}
    target = fields.integer("target_temp_register")
    scale, offset = fields.number("target_temp_scale"), fields.number("target_temp_offset")
    fields.ignore(*_TARGET)
    if target is not None:
        target_scale = (
            {} if scale is None and offset is None else {"scale": scale_setting(scale or 1, offset or 0)}
        )
        entity.add(" target", Table.HOLDING_REGISTERS, target, {**keys, **target_scale, "write": write})
    mode = fields.inner("hvac_mode_register")
    values = mode.inner("values") if mode is not None else None
    if mode is not None and values is not None:
        address = mode.integer("address")
        entity.add(" mode", Table.HOLDING_REGISTERS, address, {**_modes(values), "write": {}})
        mode.close()
    on, off = fields.integer("hvac_on_value"), fields.integer("hvac_off_value")
    for key, table in (("hvac_onoff_register", Table.HOLDING_REGISTERS), ("hvac_onoff_coil", Table.COILS)):
        if (onoff := fields.integer(key)) is not None:
            entity.add(" on", table, onoff, {**_states(table, on, off), "write": {}})


def _modes(values: Fields) -> dict[str, Any]:
    """Return the enum settings of a mode register. Several numbers may map to the same mode."""
    names: dict[int, str] = {}
    for key in map(str, values.node.items):
        listed = values.value(key)
        for number in map(to_number, listed if isinstance(listed, list) else [listed]):
            if number is not None:
                names[int(number)] = key
    return {"type": "uint16", "enum": names}


def _cover(entity: _Entity) -> None:
    fields = entity.fields
    table, address = entity.table("input_type", "holding"), fields.integer("address", "register")
    if (coil := fields.integer("coil")) is not None:
        table, address = Table.COILS, coil
    states = {
        _or_default(fields.integer(f"state_{state}"), usual): state
        for state, usual in (("closed", 0), ("open", 1), ("opening", 2), ("closing", 3))
    }
    status = fields.integer("status_register")
    status_table = entity.table("status_register_type", "holding")
    keys: dict[str, Any] = {} if table is None or table.has_bits else {"type": "uint16", "enum": states}
    entity.add("", table, address, {**keys, "write": {}})
    if status is not None:
        entity.add(" status", status_table, status, {"type": "uint16", "enum": states})


def _or_default(value: int | None, usual: int) -> int:
    return usual if value is None else value


_PLATFORMS: Final[dict[str, Callable[[_Entity], None]]] = {
    "sensors": _sensor, "binary_sensors": _binary_sensor, "switches": _switch, "lights": _switch,
    "fans": _switch, "climates": _climate, "covers": _cover,
}  # fmt: skip
