"""The configuration models of points exposed to masters: type, index, class, variations and deadband."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field

from drivers.dnp3.dialect import Dnp3Dialect
from drivers.dnp3.point_address import Family, PointAddressField
from drivers.dnp3.wire.files import NAME_SIZE_MAX
from gateway.config.form_hints import FormHints
from gateway.config.model import Name
from gateway.config.models import Exposed, Exposure
from gateway.config.parsing.scalars import format_choices
from gateway.config.parsing.table_dialect import Dialect
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm
from gateway.core.values.raw_conversion import integers_of

_COUNTER_VARIATIONS: Final = (1, 2, 5, 6)
VARIATIONS: Final[Mapping[int, tuple[int, ...]]] = MappingProxyType(
    {
        1: (1, 2), 3: (1, 2), 10: (1, 2), 20: _COUNTER_VARIATIONS, 21: (*_COUNTER_VARIATIONS, 9, 10),
        30: (1, 2, 3, 4, 5, 6), 31: (1, 2, 3, 4, 5, 6, 7, 8), 40: (1, 2, 3, 4),
        2: (1, 2, 3), 4: (1, 2, 3), 11: (1, 2), 22: _COUNTER_VARIATIONS, 23: _COUNTER_VARIATIONS,
        32: (1, 2, 3, 4, 5, 6, 7, 8), 33: (1, 2, 3, 4, 5, 6, 7, 8), 42: (1, 2, 3, 4, 5, 6, 7, 8),
    }
)  # fmt: skip
"""The supported variations by group. Delta counters are not supported; a string's variation is its length."""
_DEFAULT_VARIATIONS: Final = MappingProxyType(
    {
        1: 2,
        3: 2,
        10: 2,
        20: 1,
        21: 1,
        30: 1,
        31: 1,
        40: 1,
        2: 2,
        4: 2,
        11: 2,
        22: 5,
        23: 5,
        32: 3,
        33: 3,
        42: 3,
        13: 2,
        43: 3,
    }
)  # default variations: with flags, and with time for events
_FLOAT_VARIATIONS: Final = MappingProxyType({30: 5, 31: 7, 40: 3, 32: 7, 33: 7, 42: 7, 43: 7})
# The analog variations below these are integers: the odd ones have 32 bits, and the even ones 16.
_FIRST_FLOAT_VARIATIONS: Final = MappingProxyType({30: 5, 31: 7, 40: 3, 32: 5, 33: 5, 42: 5})
_CLASSES: Final = MappingProxyType({"bi": 1, "dbi": 1, "bo": 1, "os": 1, "ai": 2, "ao": 2, "fai": 2})
FROZEN: Final = "frozen"  # kind of extra event for counters
COMMANDED: Final = "commanded"  # kind of extra event for outputs
OTHER_CLASS: Final = 3  # default class of counters
FILES_MAX: Final = 256
OCTETS_MAX: Final = 255  # maximum length of an octet string


def default_variation(group: int, kind: ValueType) -> int:
    """Return the default variation of a group that represents the value type without loss; 0 for octet
    strings.
    """
    integer_variation = _DEFAULT_VARIATIONS.get(group, 0)
    return _FLOAT_VARIATIONS.get(group, integer_variation) if kind is ValueType.FLOAT else integer_variation


def default_class(family: Family) -> int:
    """Return the default event class of a point type."""
    return _CLASSES.get(family.key, OTHER_CLASS)


class Dnp3Exposure(Exposure):
    """Exposes gateway points as the points of one outstation."""

    table_dialect: ClassVar[Dialect] = Dnp3Dialect()

    outstation: Name | Literal[""] = Field(
        "",
        description="Name of the entry in the link's `outstations` that serves the tags. Default: the "
        "outstation at `local`.",
    )
    files: dict[
        Annotated[str, Field(min_length=1, max_length=NAME_SIZE_MAX)],
        Annotated[str, Field(pattern="^/", max_length=4096)],
    ] = Field(
        default_factory=dict,
        max_length=FILES_MAX,
        description="Files that masters may read, by name: `{last.dat: /var/lib/records/last.dat}`. Each is "
        "read on request and may be up to 16 MB.",
    )

    @property
    def server(self) -> str:
        return server_name(self.link, self.outstation)

    def signal(self, exposed: Exposed) -> dict[str, str]:
        assert isinstance(exposed, Dnp3Exposed)
        return {"address": str(exposed.at), "class": str(exposed.effective_class)}

    @classmethod
    def servers_of(cls, name: str, link: Mapping[str, object]) -> dict[str, dict[str, object]]:
        named = map(str, outstations) if isinstance(outstations := link.get("outstations"), dict) else ()
        return super().servers_of(name, link) | {
            server_name(name, outstation): {"link": name, "outstation": outstation} for outstation in named
        }


def server_name(link: str, outstation: str) -> str:
    """Return the name that identifies an outstation among all servers."""
    return f"{link} {outstation}" if outstation else link


class Dnp3Exposed(Exposed):
    """One exposed point of an outstation."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "event_class"),
        groups={
            "Events and variations": ("event_deadband", "events", "variation", "event_variation"),
            "Counters": ("frozen_class", "clear"),
            "Calculation": ("scale",),
            "Commands": ("select", "pulse", "command_class"),
        },
        labels={"select": "Select before operate"},
    )

    supports_command_only: ClassVar[bool] = True

    at: PointAddressField = Field(
        description="Point type and 0-based index: `bi:4` binary input, `dbi` double-bit input, `bo` binary "
        "output, `ctr` counter, `fctr` frozen counter, `ai` analog input, `fai` frozen analog input, `ao` "
        "analog output, `os` octet string."
    )
    event_class: int | None = Field(
        None,
        ge=0,
        le=3,
        description="Event class; 0 for no events. Default: 1 for binary points and strings, 2 for analog "
        "values, 3 for counters.",
    )
    frozen_class: int = Field(
        0,
        ge=0,
        le=3,
        description="For a counter: class of the frozen counter event generated when a master freezes it; 0 "
        "for none.",
    )
    clear: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Whether a counter accepts FREEZE_CLEAR. With accept, masters see the count since the "
        "last clear, even after restarts. The device's own counter is not changed.",
    )
    command_class: int = Field(
        0,
        ge=0,
        le=3,
        description="For an output: class of the event generated for each command and its result, from any "
        "source; 0 for none.",
    )
    variation: int | None = Field(
        None,
        ge=1,
        le=10,
        description="Default static variation, used if the master requests none. Default: with flags, sized "
        "to fit the value.",
    )
    event_variation: int | None = Field(
        None,
        ge=1,
        le=8,
        description="Default event variation, used if the master requests none. Default: with flags "
        "and time.",
    )
    event_deadband: float = Field(
        0.0,
        ge=0,
        description="Minimum change since the last event that generates a new one, in the tag's unit. The "
        "tag's own deadband also applies. Masters can read it as group 34.",
    )
    events: Literal["all", "last"] = Field(
        "all",
        description="all: buffer every change, in order; last: keep only the newest change until the master "
        "reads it.",
    )
    scale: float = Field(
        1.0,
        description="Value of one count on the wire, in the tag's unit: with 0.1, 21.5 is sent as 215.",
    )
    select: bool = Field(
        False,
        description="Require select-before-operate. Otherwise direct operate is accepted too.",
    )
    pulse: bool = Field(
        False,
        description="Whether PULSE_ON without close or trip also writes true, for outputs whose device ends "
        "the pulse automatically. Otherwise it is passed on as a pulse, or rejected.",
    )

    def wire_form(self, value_type: ValueType) -> WireForm:  # noqa: ARG002 - `at` alone decides
        return self.at.family.wire_form(self.scale)

    @property
    def integers(self) -> range | None:
        family = self.at.family
        sizes = [
            32 if variation % 2 else 16
            for group, variation in ((family.static, self.variation), (family.events, self.event_variation))
            if variation is not None and variation < _FIRST_FLOAT_VARIATIONS.get(group, 0)
        ]
        return integers_of(min(sizes), is_signed=True) if sizes else None

    @property
    def effective_class(self) -> int:
        """The configured event class, or the default for the point type."""
        if self.command_only:
            return 0
        return default_class(self.at.family) if self.event_class is None else self.event_class

    @property
    def has_events(self) -> bool:
        return self.effective_class > 0

    @property
    def is_switch(self) -> bool:
        return self.at.family.key == "bo"

    @property
    def is_status(self) -> bool:
        return self.at.family.key in {"bi", "dbi", "bo"}

    @property
    def is_clearable(self) -> bool:
        return self.clear == "accept"

    @property
    def notes(self) -> tuple[str, ...]:
        classes = {FROZEN: self.frozen_class, COMMANDED: self.command_class}
        return tuple([kind for kind, event_class in classes.items() if event_class])

    def class_of(self, kind: str) -> int:
        """Return the event class for one of `notes`, or for value changes if it is empty."""
        return {"": self.effective_class, FROZEN: self.frozen_class, COMMANDED: self.command_class}[kind]

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        family = self.at.family
        if not family.static:
            yield Problem(("at",), str(self.at), f"{family.key[:2]}:{self.at.index}, with command_class")
            return
        if not self.scale:
            yield Problem(("scale",), "0", "the value of one count, such as 0.1")
        yield from _variation_problems("variation", self.variation, family, family.static)
        yield from _variation_problems("event_variation", self.event_variation, family, family.events)
        if self.event_deadband and family.key not in {"ai", "ao", "fai", "ctr", "fctr"}:
            yield Problem(("event_deadband",), f"event_deadband for {family}s", "an analog or counter point")
        if self.frozen_class and family.key != "ctr":
            yield Problem(("frozen_class",), f"frozen_class for {family}s", "a counter (ctr)")
        if self.is_clearable and family.key != "ctr":
            yield Problem(("clear",), f"clear for {family}s", "a counter (ctr)")
        if self.command_class and not family.command:
            yield Problem(("command_class",), f"command_class for {family}s", "an output (bo or ao)")
        if self.write and not family.command:
            yield Problem(("write",), f"write for {family}s", "no write: only bo and ao can be controlled")
        if self.pulse and family.key != "bo":
            yield Problem(("pulse",), f"pulse for {family}s", "no pulse: it applies only to bo")
        for key in ("event_class", "variation", "event_variation", "event_deadband"):
            if self.command_only and getattr(self, key):
                yield Problem((key,), f"{key} with command_only", f"no {key}: the output shows no status")
        for key in ("select", "pulse"):
            if getattr(self, key) and not self.write:
                yield Problem((key,), f"{key} without write", f"write: true, or no {key}")


def _variation_problems(key: str, variation: int | None, family: Family, group: int) -> Iterable[Problem]:
    supported = VARIATIONS.get(group, ())
    if variation is not None and variation not in supported:
        expected = (
            format_choices(map(str, supported)) if supported else f"no {key}: it is the length of the text"
        )
        yield Problem((key,), f"{variation} for {family}s, which are group {group}", expected)
