"""The tag names, units and signs of each kind of Modbus device."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Vocabulary:
    """The rules for all maps of one kind of device."""

    units: Mapping[str, str | None]
    """Regular expression for a whole tag name → the tag's unit."""
    signs: Mapping[str, Mapping[str, int]]
    """Name of a case → regular expression for tags → their sign in that case, 1 or -1.

    A map that has such a tag must have the case.
    """


PHASE = "(-l[123])?"

METER = Vocabulary(
    units={
        f"voltage{PHASE}|voltage-(l1-l2|l2-l3|l1-l3)": "V",
        f"current{PHASE}": "A",
        f"power{PHASE}": "W",
        f"reactive-power{PHASE}": "var",
        f"apparent-power{PHASE}": "VA",
        f"(power-factor|cos-phi){PHASE}": None,
        "frequency": "Hz",
        f"energy-(import|export|total){PHASE}|energy-(import|export)-t[12]": "kWh",
        "reactive-energy-(import|export)": "kvarh",
    },
    signs={
        "importing": {f"power{PHASE}": 1, "energy-.*": 1},
        "exporting": {f"power{PHASE}": -1},
    },
)

DC_INPUT = "(-[12])?"

# Names and units follow sunspec-inverter; the signs of the grid and the battery follow victron-gx.
INVERTER = Vocabulary(
    units={
        f"voltage-l[123]|dc-voltage{DC_INPUT}|(battery|load)-voltage": "V",
        f"current-l[123]|dc-current{DC_INPUT}|(battery|load)-current": "A",
        "set-(dis)?charge-current": "A",
        f"power{PHASE}|dc-power{DC_INPUT}|(battery|load)-power|grid-power{PHASE}": "W",
        "battery-power-magnitude|set-discharge-power": "W",
        "frequency": "Hz",
        "(dc-)?energy(-today)?|load-energy": "Wh",
        "grid-energy-(import|export)|battery-energy-(charge|discharge)": "Wh",
        "battery-(soc|soh)": "%",
        "(cabinet|heat-sink|battery)-temperature": "°C",
        "vendor-state|error-code|battery-discharging": None,
    },
    signs={
        "generating": {f"power{PHASE}|dc-power{DC_INPUT}|battery-(power|current)": 1, "grid-power": -1},
        "discharging": {"battery-(power|current)": -1, "grid-power": 1},
    },
)

CHARGING_STATION = Vocabulary(
    units={
        "voltage-l[123]": "V",
        "current-l[123]|current-limit|set-current": "A",
        "power": "W",
        "(session-)?energy": "kWh",
        "pilot-state|vendor-state": None,
    },
    signs={"charging": {"power|current-l[123]": 1}},
)

DRIVE = Vocabulary(
    units={
        "frequency": "Hz",
        "speed(-reference)?": "rpm",
        "motor-current": "A",
        "(motor|dc-link)-voltage": "V",
        "torque": "Nm",
        "power": "W",
        "energy": "kWh",
        "(error|warning)-code": None,
    },
    signs={"forward": {"frequency|speed|power": 1}, "reverse": {"frequency|speed": -1}},
)

GENERATOR = Vocabulary(
    units={
        "voltage-l[123]|battery-voltage": "V",
        "current-l[123]": "A",
        f"power{PHASE}": "W",
        "frequency": "Hz",
        "energy": "kWh",
        "engine-speed": "rpm",
        "engine-hours": "h",
        "(coolant|oil)-temperature": "°C",
        "oil-pressure": "kPa",
        "fuel-level": "%",
        "mode|run|alarm-[a-z-]+": None,
    },
    signs={"generating": {f"power{PHASE}": 1}},
)

WATER_METER = Vocabulary(
    units={"flow": "m³/h", "volume(-reverse)?": "m³", "error-code": None}, signs={"flowing": {"flow": 1}}
)

HEAT_METER = Vocabulary(
    units={**WATER_METER.units, "heat-power": "kW", "heat-energy": "GJ", "(flow|return)-temperature": "°C"},
    signs={"flowing": {"flow|heat-power": 1}},
)

HEAT_PUMP = Vocabulary(
    units={
        "(outdoor|flow|return|buffer|hot-water)-temperature": "°C",
        "power": "W",
        "heat-power": "kW",
        "(heating-|hot-water-)?(heat-energy|energy-import)": "kWh",
        "error-code": None,
    },
    signs={"heating": {"(heat-)?power": 1}, "frost": {"outdoor-temperature": -1}},
)

TEMPERATURE_SENSOR = Vocabulary(
    units={"temperature(-[12])?": "°C", "humidity": "%"}, signs={"frost": {"temperature.*": -1}}
)

VOCABULARIES = {
    "meter": METER,
    "water-meter": WATER_METER,
    "heat-meter": HEAT_METER,
    "inverter": INVERTER,
    "hybrid-inverter": INVERTER,
    "solar-charger": INVERTER,
    "charging-station": CHARGING_STATION,
    "heat-pump": HEAT_PUMP,
    "temperature-sensor": TEMPERATURE_SENSOR,
    "drive": DRIVE,
    "generator": GENERATOR,
    "digital-io": Vocabulary(units={"d[io][0-9]+": None}, signs={}),
}

OWN_NAMES = (
    "abb-b23",
    "danfoss-fc51",
    "eastron-sdm120",
    "eastron-sdm630",
    "janitza-umg96rm",
    "keba-p30",
    "moxa-iologik-e1212",
    "schneider-iem3155",
    "solaredge-inverter",
    "sunspec-inverter",
    "victron-gx",
)
"""The maps that were released before the vocabularies. They and their successors keep their names."""
