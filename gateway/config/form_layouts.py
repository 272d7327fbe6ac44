"""The form hints of the larger models that all drivers share."""

from __future__ import annotations

from typing import Final

from gateway.config.form_hints import (
    DATA_FORMAT,
    LINK_OVERRIDES,
    MONITORING,
    TAG_TYPE,
    TIMING,
    FormHints,
)

_ATTRIBUTES_HELP: Final = "Your own names and values for topics and filters, such as area → hall1."
_LIMITS: Final = ("high", "low", "high_high", "low_low")
_ENCODINGS: Final = ("utf-8", "utf-16", "windows-1252", "windows-1251", "gbk", "cp932")

SCALE_PARTS: Final = (
    FormHints(title="Factor"),
    FormHints(
        title="Two points",
        common=("raw", "eu"),
        labels={"raw": "Raw range", "eu": "Engineering range"},
        help={
            "raw": "As the device sends it, such as 0 to 27648.",
            "eu": "In the tag's unit, such as 0 to 100.",
        },
    ),
    FormHints(
        title="Factor and offset",
        common=("factor", "offset"),
        examples={"factor": "0.1", "offset": "-40"},
        help={"offset": "Added after the multiplication."},
    ),
    FormHints(
        title="Table",
        common=("table",),
        labels={"table": "Points"},
        columns={"table": ("raw value", "engineering value")},
        help={"table": "At least two. Values between them are interpolated."},
    ),
)

GATEWAY: Final = FormHints(
    common=("name", "site", "time_zone"),
    labels={"name": "Gateway name"},
    examples={"site": "north-plant"},
    help={
        "name": "Part of topics and messages. Two gateways with the same name disconnect each other at a "
        "broker.",
        "site": "The plant or building. Topics can contain it as `{site}`.",
        "time_zone": "Where days, shifts and months begin. Default: the zone of the gateway's machine.",
        "attributes": _ATTRIBUTES_HELP,
    },
)

LINK: Final = FormHints(
    groups={TIMING: ("timestamps",)},
    labels={"attributes": "Link attributes", "shared": "Read by both gateways of a pair"},
    help={
        "attributes": _ATTRIBUTES_HELP,
        "shared": "If not, only the active gateway opens the link. The default depends on the protocol.",
    },
)

DEVICE: Final = FormHints(
    common=("link", "description"),
    refers={"link": ("link",)},
    hidden=("host",),
    groups={
        MONITORING: ("enabled", "sleeps", "demote", "alarm"),
        "Consumption": ("flat", "meter_number"),
        LINK_OVERRIDES: ("timestamps",),
    },
    labels={
        "demote": "Offline detection",
        "alarm": "Alarm when silent",
        "attributes": "Device attributes",
        "sleeps": "Switches off at night",
    },
    help={
        "attributes": _ATTRIBUTES_HELP,
        "description": "Shown in the list of devices.",
        "enabled": "A disabled device gets no traffic, rejects commands and raises no connection alarm.",
        "sleeps": "It raises a connection alarm only after a day without any response.",
    },
)

TAG: Final = FormHints(
    common=("scale", "unit", "decimals", "description", "scan", "write"),
    device_defaults=("scan",),
    groups={
        DATA_FORMAT: ("encoding", "time_zone", "native"),
        "Valid values": ("range", "out_of_range", "invalid", "unmeasured"),
        "Calculation": ("expr", "result", "convert", "corrected_unit"),
        "Alarm": ("alarm",),
        "Consumption": ("meter",),
        "State names": ("enum", "flags"),
        "Publishing": ("deadband", "priority", "home_assistant"),
    },
    refers={"scan": ("scan",)},
    labels={
        "scan": "Scan rate",
        "write": "Writable",
        "enum": "Names of values",
        "flags": "Names of bits",
        "decimals": "Decimals shown",
        "invalid": "Invalid raw values",
        "unmeasured": "Invalid means not measured now",
        "range": "Valid range",
        "out_of_range": "Quality outside the range",
        "convert": "Convert the unit",
        "corrected_unit": "Wrong unit of earlier values",
        "native": "Native type",
        "priority": "Delivery priority",
    },
    help={
        "scale": "Converts the device's raw number to the tag's unit.",
        "unit": "",
        "description": "",
        "decimals": "On pages only. Exports and messages stay exact.",
        "scan": "An interval, or a scan class.",
        "write": "Operators and programs can set the value.",
        "range": "In the tag's unit, after scaling.",
        "out_of_range": "A bad value is not passed on.",
        "alarm": "Raises an alarm at a limit or a state.",
        "meter": "Lists a counter that never restarts on the Consumption page.",
        "home_assistant": "For publish rules with Home Assistant discovery.",
        "native": "Whether receivers get an array, an unsigned 64-bit integer or a date in their own type "
        "for it. Choose the type if the other fields do not determine it.",
        "attributes": _ATTRIBUTES_HELP,
    },
    examples={"unit": "°C", "scale": "0.1", "description": "Feed pump, speed"},
    choices={
        "scan": {
            rate: f"every {rate}" for rate in ("100ms", "250ms", "500ms", "1s", "5s", "10s", "1m", "15m")
        },
        "encoding": {name: name for name in _ENCODINGS},
    },
    columns={"enum": ("value", "name"), "flags": ("bit", "name")},
    shown_if={"result": ("expr",), "out_of_range": ("range",)},
    parts={"scale": SCALE_PARTS},
)

WRITE: Final = FormHints(
    common=("min", "max"),
    initial={"queue": "every"},
    groups={"Checks and permissions": ("verify", "within", "role", "enum", "queue", "expr")},
    labels={
        "verify": "Verification",
        "within": "Verification timeout",
        "role": "Lowest role",
        "enum": "Accepted values",
        "queue": "Overlapping commands",
        "expr": "Expression for writing",
        "at": "Command address",
    },
    choices={"enum": {"open": "any number", "strict": "only values that have a name"}},
    help={
        "enum": "",
        "expr": "Calculates what is sent from the written `value`, if the tag's expression cannot be "
        "inverted.",
    },
)

TAG_ALARM: Final = FormHints(
    common=(*_LIMITS, "when", "priority", "text"),
    groups={
        "Delays and deadband": ("on_delay", "off_delay", "deadband"),
        "More conditions": ("silent", "rate"),
        "Acknowledgement": ("latch", "group"),
    },
    labels={
        "high": "High limit",
        "low": "Low limit",
        "high_high": "High-high limit",
        "low_low": "Low-low limit",
        "when": "At value",
        "rate": "Rate of change",
        "deadband": "Alarm deadband",
    },
    help={
        "high": "Raises the alarm above this value.",
        "low": "Raises the alarm below this value.",
        "high_high": "A second stage, above the high limit.",
        "low_low": "A second stage, below the low limit.",
        "when": "Raises the alarm while the tag has one of these values.",
    },
    examples={"when": "off, 3 or a state name"},
    refers={"when": ("tag state",)},
    shown_if={
        **dict.fromkeys((*_LIMITS, "rate", "deadband"), (TAG_TYPE, "int", "float")),
        "when": (TAG_TYPE, "bool", "int", "string"),
    },
)

PUBLISH: Final = FormHints(
    common=("uplink", "match", "topic", "format", "template"),
    initial={"topic": "{gateway}/{device}/{tag}"},
    refers={"uplink": ("uplink",)},
    choices={
        "format": {
            "json": "JSON",
            "msgpack": "MessagePack",
            "cbor": "CBOR",
            "influx": "Line protocol",
            "senml": "SenML as JSON",
            "senml-cbor": "SenML as CBOR",
            "template": "Your own template",
            "raw": "Only the value",
        }
    },
    groups={
        "Filter and names": ("where", "rename"),
        "Table": ("table", "time_column"),
        "Message content": ("time", "nest", "binary", "base_name", "measurement", "tags", "fields"),
        "Delivery": ("qos", "retain", "home_assistant", "report"),
        "During outages": ("buffer",),
        "Slow connections": ("traffic", "on_slow_line"),
    },
    labels={
        "tags": "Database tags",
        "time": "Time format",
        "nest": "Nested objects",
        "traffic": "Traffic class",
        "on_slow_line": "While the connection is slow",
        "home_assistant": "Home Assistant discovery",
    },
    help={
        "format": "",
        "topic": "With `{tag}`, each value is a message. Without it, each scan of a device is one.",
        "nest": "Dots in tag names, as in `motor.speed`, create nested objects.",
        "fields": "The name and the content of each field in a message, such as v → value.",
        "where": "Attributes that the tags must have, such as area → hall*. You can also filter by link, "
        "template, unit and scan.",
        "template": "The Jinja template of a message.",
        "rename": "Names that the receiver expects. Add `tag`, `device` or an attribute, and below it each "
        "name with its replacement.",
        "traffic": "One of the uplink's traffic classes, which share the bandwidth.",
        "on_slow_line": "Values can wait on disk, or be sent less often. This also applies while the data "
        "budget is projected to run out. Alarms and events are always sent.",
    },
    shown_if={
        "template": ("format", "template"),
        "time_column": ("table",),
        "binary": ("format", "raw"),
        "base_name": ("format", "senml", "senml-cbor"),
    },
)
