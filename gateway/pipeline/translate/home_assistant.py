"""Home Assistant discovery messages, which make points appear there without configuration.

Names and topics follow its MQTT documentation: "MQTT Discovery" with one payload per component, and the pages
for sensor, binary_sensor, number, switch, select and button. A state that renders as `None` is unknown. A
text sensor would display that word, so it is marked unavailable when its value is bad.
"""

from __future__ import annotations

import json
import re
import zlib
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from gateway.core.point import Point, ValueType
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON, STEP_CODES, PointKind
from gateway.pipeline.translate.payload import Format, encode

UNKNOWN: Final = "None"
NUMBER_MAX: Final = 1_000_000_000  # default limit, because a number entity must have one
STEP_MIN: Final = 0.001  # "Smallest value"
# Sensor device classes and their units as of 2025.4. Home Assistant drops the whole entity if it does not
# know the class or, since 2025.7, the unit.
_CLASSES: Final[dict[str, tuple[str, ...]]] = {
    "temperature": ("°C", "°F", "K"),
    "voltage": ("V", "mV", "kV"),
    "current": ("A", "mA"),
    "power": ("W", "kW", "MW"),
    "energy": ("Wh", "kWh", "MWh", "J", "kJ", "MJ"),
    "apparent_power": ("VA",),
    "reactive_power": ("var",),
    "frequency": ("Hz", "kHz"),
    "pressure": ("Pa", "hPa", "kPa", "mbar", "bar", "psi"),
    "volume_flow_rate": ("m³/h", "ft³/min", "L/min", "gal/min"),
    "speed": ("m/s", "km/h", "ft/s"),
    "distance": ("m", "mm", "cm", "km", "in", "yd", "mi"),
    "weight": ("kg", "g", "lb", "oz"),
    "duration": ("s", "ms", "min", "h", "d"),
    "illuminance": ("lx",),
    "irradiance": ("W/m²",),
}
_CLASS_OF: Final = {unit: name for name, units in _CLASSES.items() for unit in units}
# Counter classes, for which Home Assistant rejects the state class `measurement`. They restart at 0 each
# night or with a new meter, which only `total_increasing` treats as a reset.
_COUNTERS: Final = frozenset({"energy", "gas", "reactive_energy", "volume", "water"})


class DiscoverySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The discovery topic prefix and the identity of this gateway."""

    prefix: str  # first level of the discovery topics
    gateway: str
    status_topic: str  # retained, an object whose `state` is online or offline

    @property
    def node(self) -> str:
        """The node ID of this gateway in discovery topics."""
        return identifier(self.gateway)


class Entity(msgspec.Struct, frozen=True, kw_only=True):
    """A point and its MQTT topics, as a Home Assistant entity."""

    point: Point
    attributes: Mapping[str, str]  # attributes of the point's layout
    state_topic: str
    form: Format  # JSON or RAW
    value_field: str = "v"
    quality_field: str = ""  # empty if the payload has no quality
    command_topic: str = ""  # empty if the point is read-only
    command_kind: PointKind = PointKind.MEASUREMENT
    low: float | None = None  # lowest value that may be written
    high: float | None = None
    state_class: str | None = None  # None: derived from the unit
    device_class: str | None = None  # None: derived from the unit


def identifier(text: str) -> str:
    """Return a distinct identifier of letters, digits, `_` and `-`, as discovery topics and IDs require."""
    return f"{re.sub(r'[^a-zA-Z0-9_-]', '_', text)}_{zlib.crc32(text.encode()):08x}"


def discovery(settings: DiscoverySettings, entity: Entity) -> tuple[str, bytes] | None:
    """Return the topic and payload of a point's retained discovery message, or None if its type is
    unsupported.
    """
    if entity.point.type in {ValueType.BYTES, ValueType.STRUCTURE}:
        return None
    component, options = _component(entity)
    point = entity.point
    name = identifier(point.name)
    payload: dict[str, Any] = {
        "name": point.description or point.tag,
        "unique_id": f"{settings.node}_{name}",
        "state_topic": entity.state_topic,
        **options,
        **_shared_options(settings, entity),
    }
    if component == "sensor" and (point.labels or point.type is ValueType.STRING):
        has_value = f"{_read(entity)} is not none" if entity.form is Format.JSON else "value"
        template = f"{{{{ 'online' if {has_value} else 'offline' }}}}"
        payload["availability"].append({"topic": entity.state_topic, "value_template": template})
        payload["availability_mode"] = "all"
    if entity.quality_field and entity.form is Format.JSON:
        payload["json_attributes_topic"] = entity.state_topic
        payload["json_attributes_template"] = (
            f"{{{{ {{'quality': value_json[{_literal(entity.quality_field)}]}} | tojson }}}}"
        )
    return f"{settings.prefix}/{component}/{settings.node}/{name}/config", encode(payload)


def step_buttons(settings: DiscoverySettings, entity: Entity) -> dict[str, bytes]:
    """Return the discovery messages, by topic, of the buttons that raise and lower a step position."""
    if entity.command_kind is not PointKind.STEP or not entity.command_topic:
        return {}
    messages, point = {}, entity.point
    for operation, code in STEP_CODES.items():
        name = f"{identifier(point.name)}_{operation.value}"
        payload = {
            "name": f"{point.description or point.tag} {operation.value}",
            "unique_id": f"{settings.node}_{name}",
            "command_topic": entity.command_topic,
            "payload_press": str(code),
            **_shared_options(settings, entity),
        }
        messages[f"{settings.prefix}/button/{settings.node}/{name}/config"] = encode(payload)
    return messages


def _shared_options(settings: DiscoverySettings, entity: Entity) -> dict[str, Any]:
    point = entity.point
    device: dict[str, Any] = {
        "identifiers": [f"{settings.node}_{identifier(point.device)}"],
        "name": point.device,
    }
    if "template" in entity.attributes:
        device["model"] = entity.attributes["template"]
    if "area" in entity.attributes:
        device["suggested_area"] = entity.attributes["area"]
    return {
        "availability": [{"topic": settings.status_topic, "value_template": "{{ value_json.state }}"}],
        "device": device,
        "origin": {"name": "Edge Gateway"},
        "qos": 1,
    }


def _component(entity: Entity) -> tuple[str, dict[str, Any]]:
    """Return the Home Assistant component for a point and its component-specific options."""
    point, is_written = entity.point, bool(entity.command_topic)
    is_written &= entity.command_kind is not PointKind.STEP  # see `step_buttons`
    if point.type is ValueType.BOOL:
        return _bool_component(entity, is_written=is_written)
    if point.labels:
        return _enum_component(entity, is_written=is_written)
    if is_written and entity.command_kind is PointKind.DOUBLE:
        return "switch", _double_point_options(entity)
    options: dict[str, Any] = {"value_template": f"{{{{ {_value(entity)} }}}}"}
    if point.type is ValueType.STRING:
        return "sensor", options
    if point.unit:
        options["unit_of_measurement"] = point.unit
    if is_written:
        options["command_topic"] = entity.command_topic
        options["min"] = -NUMBER_MAX if entity.low is None else entity.low
        options["max"] = NUMBER_MAX if entity.high is None else entity.high
        options["step"] = 1 if point.type is ValueType.INT else STEP_MIN
        options["mode"] = "box"
        if entity.device_class is not None:
            options["device_class"] = entity.device_class
        return "number", options
    device_class = entity.device_class or _CLASS_OF.get(point.unit)
    if device_class is not None:
        options["device_class"] = device_class
    options["state_class"] = entity.state_class or _state_class(point, device_class)
    return "sensor", options


def _state_class(point: Point, device_class: str | None) -> str:
    if device_class not in _COUNTERS:
        return "measurement"
    return "total" if point.low is not None and point.low < 0 else "total_increasing"


def _bool_component(entity: Entity, *, is_written: bool) -> tuple[str, dict[str, Any]]:
    """Return the component and options for a boolean point. Jinja renders JSON's true as `True`."""
    on, off = ("True", "False") if entity.form is Format.JSON else ("true", "false")
    options: dict[str, Any] = {"value_template": f"{{{{ {_value(entity)} }}}}"}
    if entity.device_class is not None:
        options["device_class"] = entity.device_class
    if not is_written:
        return "binary_sensor", options | {"payload_on": on, "payload_off": off}
    commands = {"command_topic": entity.command_topic, "payload_on": "true", "payload_off": "false"}
    return "switch", options | commands | {"state_on": on, "state_off": off}


def _double_point_options(entity: Entity) -> dict[str, Any]:
    """Return the options of a double point's switch. The intermediate and faulty states are unknown."""
    on, off = str(DOUBLE_ON), str(DOUBLE_OFF)
    state = f"({_read(entity)} | string)"
    return {
        "value_template": f"{{{{ {state} if {state} in ('{off}', '{on}') else {_literal(UNKNOWN)} }}}}",
        "command_topic": entity.command_topic,
        "payload_on": on,
        "payload_off": off,
        "state_on": on,
        "state_off": off,
    }


def _enum_component(entity: Entity, *, is_written: bool) -> tuple[str, dict[str, Any]]:
    """Return the component and options for an enumerated point.

    A number without a label is displayed as is.
    """
    raw = entity.form is Format.RAW
    texts = ", ".join(
        f"{_literal(str(number)) if raw else number}: {_literal(text)}"
        for number, text in entity.point.labels
    )
    options: dict[str, Any] = {
        "value_template": f"{{{{ {{{texts}}}.get({_read(entity)}, {_value(entity)}) }}}}"
    }
    if not is_written:
        return "sensor", options
    numbers = {text: number for number, text in reversed(entity.point.labels)}
    back = ", ".join(f"{_literal(text)}: {number}" for text, number in numbers.items())
    options["command_topic"] = entity.command_topic
    options["command_template"] = f"{{{{ {{{back}}}[value] }}}}"
    options["options"] = list(dict.fromkeys(text for _, text in entity.point.labels))
    return "select", options


def _value(entity: Entity) -> str:
    """Return the Jinja expression for the value. A bad value (JSON null or empty text) renders as unknown."""
    return _read(entity) if entity.form is Format.JSON else f"value or {_literal(UNKNOWN)}"


def _read(entity: Entity) -> str:
    return f"value_json[{_literal(entity.value_field)}]" if entity.form is Format.JSON else "value"


def _literal(text: str) -> str:
    """Return a string as a Jinja literal. Jinja understands JSON's escapes."""
    return json.dumps(text, ensure_ascii=False)
