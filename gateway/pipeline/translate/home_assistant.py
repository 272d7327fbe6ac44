"""What Home Assistant is told of a point, so that it shows it without being configured.

Names and topics are those of its documentation of MQTT: "MQTT Discovery" with a payload for each component,
and the pages of sensor, binary_sensor, number, switch and select. A state that renders as `None` is unknown,
except that a sensor of texts shows the word: what is bad is unavailable there.
"""

from __future__ import annotations

import json
import re
import zlib
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from gateway.core.point import Point, ValueType
from gateway.pipeline.translate.payload import Format, encode

UNKNOWN: Final = "None"
NUMBER_MAX: Final = 1_000_000_000  # of a number without a limit of its own: it must have one
STEP_MIN: Final = 0.001  # "Smallest value"
# Device classes of sensors and their units, as 2025.4 knows them: a class that a version does not know costs
# the whole entity, and since 2025.7 so does a unit.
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
# Classes of counters, for which Home Assistant takes no state class `measurement`. They begin anew at 0 each
# night or with a new meter, which only `total_increasing` takes for a beginning.
_COUNTERS: Final = frozenset({"energy", "gas", "reactive_energy", "volume", "water"})


class DiscoverySettings(msgspec.Struct, frozen=True, kw_only=True):
    """Where Home Assistant listens, and who we are."""

    prefix: str  # of discovery topics
    gateway: str
    status_topic: str  # retained, an object whose `state` is online or offline

    @property
    def node(self) -> str:
        """Our level in discovery topics."""
        return identifier(self.gateway)


class Entity(msgspec.Struct, frozen=True, kw_only=True):
    """One point and the topics where it is."""

    point: Point
    attributes: Mapping[str, str]  # of its layout
    state_topic: str
    form: Format  # JSON or RAW
    value_field: str = "v"
    quality_field: str = ""  # "": none
    command_topic: str = ""  # "": it cannot be written
    low: float | None = None  # of what may be written
    high: float | None = None
    state_class: str | None = None  # None: as the unit says
    device_class: str | None = None  # None: as the unit says


def identifier(text: str) -> str:
    """A name of letters, digits, `_` and `-` alone, as topics and ids of discovery need it, each another."""
    return f"{re.sub(r'[^a-zA-Z0-9_-]', '_', text)}_{zlib.crc32(text.encode()):08x}"


def discovery(home: DiscoverySettings, entity: Entity) -> tuple[str, bytes] | None:
    """The retained message that makes Home Assistant show a point; None where it has nothing for its type."""
    if entity.point.type in {ValueType.BYTES, ValueType.STRUCTURE}:
        return None
    component, own = _component(entity)
    point = entity.point
    name = identifier(point.name)
    device: dict[str, Any] = {
        "identifiers": [f"{home.node}_{identifier(point.device)}"],
        "name": point.device,
    }
    if "template" in entity.attributes:
        device["model"] = entity.attributes["template"]
    if "area" in entity.attributes:
        device["suggested_area"] = entity.attributes["area"]
    said: dict[str, Any] = {
        "name": point.description or point.tag,
        "unique_id": f"{home.node}_{name}",
        "state_topic": entity.state_topic,
        **own,
        "availability": [{"topic": home.status_topic, "value_template": "{{ value_json.state }}"}],
        "device": device,
        "origin": {"name": "Edge Gateway"},
        "qos": 1,
    }
    if component == "sensor" and (point.labels or point.type is ValueType.STRING):
        is_there = f"{_read(entity)} is not none" if entity.form is Format.JSON else "value"
        template = f"{{{{ 'online' if {is_there} else 'offline' }}}}"
        said["availability"].append({"topic": entity.state_topic, "value_template": template})
        said["availability_mode"] = "all"
    if entity.quality_field and entity.form is Format.JSON:
        said["json_attributes_topic"] = entity.state_topic
        said["json_attributes_template"] = (
            f"{{{{ {{'quality': value_json[{_literal(entity.quality_field)}]}} | tojson }}}}"
        )
    return f"{home.prefix}/{component}/{home.node}/{name}/config", encode(said)


def _component(entity: Entity) -> tuple[str, dict[str, Any]]:
    """Which one suits a point, and what it has of its own."""
    point, is_written = entity.point, bool(entity.command_topic)
    if point.type is ValueType.BOOL:
        return _of_bool(entity, is_written=is_written)
    if point.labels:
        return _of_labels(entity, is_written=is_written)
    own: dict[str, Any] = {"value_template": f"{{{{ {_value(entity)} }}}}"}
    if point.type is ValueType.STRING:
        return "sensor", own
    if point.unit:
        own["unit_of_measurement"] = point.unit
    if is_written:
        own["command_topic"] = entity.command_topic
        own["min"] = -NUMBER_MAX if entity.low is None else entity.low
        own["max"] = NUMBER_MAX if entity.high is None else entity.high
        own["step"] = 1 if point.type is ValueType.INT else STEP_MIN
        own["mode"] = "box"
        if entity.device_class is not None:
            own["device_class"] = entity.device_class
        return "number", own
    device_class = entity.device_class or _CLASS_OF.get(point.unit)
    if device_class is not None:
        own["device_class"] = device_class
    own["state_class"] = entity.state_class or _state_class(point, device_class)
    return "sensor", own


def _state_class(point: Point, device_class: str | None) -> str:
    if device_class not in _COUNTERS:
        return "measurement"
    return "total" if point.low is not None and point.low < 0 else "total_increasing"


def _of_bool(entity: Entity, *, is_written: bool) -> tuple[str, dict[str, Any]]:
    """JSON's true is rendered as Python's `True`."""
    on, off = ("True", "False") if entity.form is Format.JSON else ("true", "false")
    own: dict[str, Any] = {"value_template": f"{{{{ {_value(entity)} }}}}"}
    if entity.device_class is not None:
        own["device_class"] = entity.device_class
    if not is_written:
        return "binary_sensor", own | {"payload_on": on, "payload_off": off}
    commands = {"command_topic": entity.command_topic, "payload_on": "true", "payload_off": "false"}
    return "switch", own | commands | {"state_on": on, "state_off": off}


def _of_labels(entity: Entity, *, is_written: bool) -> tuple[str, dict[str, Any]]:
    """Texts instead of numbers; a number without a text is shown as it is."""
    raw = entity.form is Format.RAW
    texts = ", ".join(
        f"{_literal(str(one)) if raw else one}: {_literal(text)}" for one, text in entity.point.labels
    )
    own: dict[str, Any] = {"value_template": f"{{{{ {{{texts}}}.get({_read(entity)}, {_value(entity)}) }}}}"}
    if not is_written:
        return "sensor", own
    numbers = {text: one for one, text in reversed(entity.point.labels)}
    back = ", ".join(f"{_literal(text)}: {one}" for text, one in numbers.items())
    own["command_topic"] = entity.command_topic
    own["command_template"] = f"{{{{ {{{back}}}[value] }}}}"
    own["options"] = list(dict.fromkeys(text for _, text in entity.point.labels))
    return "select", own


def _value(entity: Entity) -> str:
    """As an expression; what is bad is null in JSON and nothing as text, and unknown there."""
    return _read(entity) if entity.form is Format.JSON else f"value or {_literal(UNKNOWN)}"


def _read(entity: Entity) -> str:
    return f"value_json[{_literal(entity.value_field)}]" if entity.form is Format.JSON else "value"


def _literal(text: str) -> str:
    """A text in an expression of a template: what JSON escapes, Jinja reads as the same."""
    return json.dumps(text, ensure_ascii=False)
