"""Readable names for SunSpec models and points. An inverter's tags are named as in the shipped maps."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from drivers.modbus.sunspec.chain import ModelHeader
from drivers.modbus.sunspec.definitions import Group, LocatedPoint, PointDefinition

_DER_INVERTER: Final = 701
_INVERTERS: Final = (101, 102, 103, 111, 112, 113)
_MODELS: Final = {
    **dict.fromkeys(_INVERTERS, "inverter"),
    **dict.fromkeys(range(201, 221), "meter"),
    **dict.fromkeys(range(401, 405), "combiner"),
    124: "storage",
    701: "der-ac",
    704: "der-controls",
    713: "der-storage",
    714: "der-dc",
    803: "battery-bank",
    804: "battery-string",
    805: "battery-module",
}
_UNPREFIXED: Final = frozenset({"common", "inverter"})
_GROUPS: Final = {
    "Crv": "curve", "Pt": "point", "Prt": "port", "repeating": "",
    "lithium_ion_string_module": "module", "lithium-ion-module-cell": "cell",
}  # fmt: skip
_POINTS: Final = {
    "Md": "device-model", "A": "current", "W": "power", "Hz": "frequency", "VA": "apparent-power",
    "VAr": "reactive-power", "VAR": "reactive-power", "Var": "reactive-power", "PF": "power-factor",
    "V": "voltage", "PhV": "voltage", "PPV": "voltage-ll", "WH": "energy", "DCWH": "dc-energy",
    "DCA": "dc-current", "InDCA": "dc-current", "DCV": "dc-voltage", "DCW": "dc-power",
    "TotWhExp": "energy-exported", "TotWhImp": "energy-imported",
    "TotWhInj": "energy-injected", "TotWhAbs": "energy-absorbed",
    "StVnd": "vendor-state", "Evt1": "events-1", "Evt2": "events-2",
    "WMaxLimPct": "power-limit", "WMaxLim_Ena": "power-limit-enabled", "WMaxLimPctEna": "power-limit-enabled",
}  # fmt: skip
_WITH_PHASE: Final = re.compile(r"(.+?)(?:[Pp]h([ABC])([ABC])?|L([123])(?:L([123]))?)")
_PHASE_NUMBERS: Final = str.maketrans("ABC", "123")


def slug(text: str) -> str:
    """Return the ASCII letters and digits of a text in lower case, with hyphens between the words."""
    return "-".join(re.findall(r"[a-z0-9]+", text.lower()))


def _identifier_slug(name: str) -> str:
    return slug(re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=^DER)", " ", name))


def model_names(headers: Sequence[ModelHeader], definitions: Mapping[int, Group]) -> Iterator[str]:
    """Yield a distinct name for each model of a chain: `meter`, `meter2`."""
    has_inverter = any(header.id in _INVERTERS for header in headers)
    counts = Counter[str]()
    for header in headers:
        model = definitions.get(header.id)
        name = _MODELS.get(header.id) or _identifier_slug(model.name if model else f"model {header.id}")
        if header.id == _DER_INVERTER and not has_inverter:
            name = "inverter"
        counts[name] += 1
        yield name if counts[name] == 1 else f"{name}{'.' * name[-1].isdigit()}{counts[name]}"


def _point_name(point: PointDefinition) -> str:
    if point.name in _POINTS:
        return _POINTS[point.name]
    if (match := _WITH_PHASE.fullmatch(point.name)) and match[1] in _POINTS:
        phases = [f"l{phase.translate(_PHASE_NUMBERS)}" for phase in match.groups()[1:] if phase]
        return "-".join([_POINTS[match[1]].removesuffix("-ll"), *phases])
    return _identifier_slug(point.name) if point.label in {"", point.name} else slug(point.label)


def tag_name(model_name: str, point: LocatedPoint) -> str:
    """Return the name of a point's tag, such as `power` or `mppt-module-2-dc-voltage`."""
    groups = [_identifier_slug(_GROUPS.get(str(part), str(part))) for part in point.path]
    prefix = "" if model_name in _UNPREFIXED else model_name
    return "-".join(filter(None, (prefix, *groups, _point_name(point.definition))))
