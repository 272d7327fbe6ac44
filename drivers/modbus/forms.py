"""The layout of the console's forms for Modbus links, devices and tags."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from gateway.config.form_hints import (
    CLIENTS,
    DATA_FORMAT,
    LIMITS,
    LINK_OVERRIDES,
    MONITORING,
    NETWORK,
    SECURITY,
    SERIAL_CHOICES,
    SERIAL_LINE,
    TIMING,
    FormHints,
)
from gateway.config.form_layouts import SCALE_PARTS

_TRANSPORTS: Final = {
    "tcp": "Modbus TCP",
    "tls": "Modbus TCP with TLS",
    "udp": "Modbus UDP",
    "rtu": "RTU on a serial port",
    "ascii": "ASCII on a serial port",
    "rtu_over_tcp": "RTU through a serial device server",
    "ascii_over_tcp": "ASCII through a serial device server",
}
_REQUEST_SIZES: Final = {
    "max_registers": "Registers per read",
    "max_bits": "Bits per read",
    "max_hole": "Largest gap in a read",
}


def _by_transport(keys: Mapping[str, Collection[str]]) -> dict[str, tuple[str, ...]]:
    return {key: ("transport", *sorted(transports)) for key, transports in keys.items()}


def link_hints(keys: Mapping[str, Collection[str]]) -> FormHints:
    """Return the hints of a link. `keys` has the transports to which a key applies."""
    return FormHints(
        title="Modbus",
        common=("transport", "host", "port", "serial"),
        groups={
            SERIAL_LINE: ("echo", "turnaround"),
            TIMING: ("timeout", "min_timeout", "attempts", "gap", "pause_after_connect"),
            LIMITS: (*_REQUEST_SIZES, "max_in_flight", "ignore_transaction_id"),
            NETWORK: ("socket",),
        },
        labels={
            **_REQUEST_SIZES,
            "port": "Serial port",
            "gap": "Pause between requests",
            "turnaround": "Pause after a broadcast",
            "max_in_flight": "Requests in flight",
            "socket": "Connection number",
        },
        help={
            "transport": "",
            "host": "IP address or name. The default port is 502, or 802 with TLS.",
            "port": "A name in /dev/serial/by-id stays the same when adapters are replugged.",
            "serial": "Baud rate, data bits, parity and stop bits.",
        },
        choices={"transport": _TRANSPORTS, "serial": SERIAL_CHOICES},
        examples={"host": "10.0.0.5:502", "port": "/dev/ttyUSB0", "serial": "19200-8E1"},
        shown_if=_by_transport(keys),
    )


def server_hints(keys: Mapping[str, Collection[str]]) -> FormHints:
    """Return the hints of a server. `keys` has the transports to which a key applies."""
    return FormHints(
        title="Modbus",
        common=("transport", "listen", "allow", "port", "serial"),
        groups={
            SERIAL_LINE: ("echo",),
            SECURITY: ("ca", "cert", "key_file", "roles"),
            CLIENTS: ("connections", "full", "unknown_unit"),
        },
        labels={"port": "Serial port", "full": "At the connection limit"},
        help={
            "transport": "",
            "listen": "Address and port. `0.0.0.0` stands for all network interfaces.",
            "ca": "File with the CA certificates that verify the clients (PEM).",
        },
        choices={
            "transport": _TRANSPORTS,
            "serial": SERIAL_CHOICES,
            "full": {
                "share": "close an unused spare connection",
                "refuse": "refuse the new client",
                "drop_idle": "disconnect an idle client",
            },
        },
        examples={"listen": "0.0.0.0:502"},
        shown_if=_by_transport(keys),
    )


DEVICE: Final = FormHints(
    initial={"unit": 1},
    groups={
        "Current transformers": ("ct_ratio", "secondary"),
        "Addressing and writing": ("shift", "forbid", "write_function", "bit_write", "scratch"),
        MONITORING: ("enabled", "sleeps", "identify", "watch", "heartbeat", "expect"),
        LINK_OVERRIDES: tuple(_REQUEST_SIZES),
    },
    labels={
        **_REQUEST_SIZES,
        "unit": "Unit ID",
        "ct_ratio": "CT ratio",
        "secondary": "Multiply in the gateway",
        "expect": "Expected register values",
        "shift": "Address offset",
        "forbid": "Never read",
        "bit_write": "Writing single bits",
        "scratch": "Read with function 23",
        "identify": "Read identification",
        "watch": "Watch a life counter",
        "heartbeat": "Write a heartbeat",
    },
    choices={
        "bit_write": {"refuse": "not allowed", "mask": "mask write (FC 22)", "rmw": "read-modify-write"}
    },
    help={
        "unit": "Also called slave address. Many TCP devices expect 1 or 255.",
        "ct_ratio": "40 for 200 A to 5 A. It multiplies currents, powers and energies. Leave it at 1 if the "
        "gateway's values are right already, because the meter applies the ratio itself.",
        "secondary": "For a meter from the catalogue that cannot apply the ratio itself.",
        "bit_write": "Read-modify-write loses a change that another client makes at the same time.",
    },
)

CODING: Final = FormHints(
    groups={DATA_FORMAT: ("bits", "padding", "encoding")},
    labels={"type": "Data type", "order": "Word order", "bits": "Bit range"},
    help={
        "at": "40001 counts from 1. hr:0, ir:0, co:0 and di:0 count from 0.",
        "type": "Coils and discrete inputs need none.",
        "order": "If 32-bit values look absurd, try swapped words.",
        "scale": "Converts between the raw number and the tag's unit.",
    },
    choices={
        "order": {
            "ABCD": "ABCD: big-endian",
            "CDAB": "CDAB: words swapped",
            "BADC": "BADC: bytes swapped",
            "DCBA": "DCBA: little-endian",
        }
    },
    short=("order",),
    examples={"at": "40001 or hr:0"},
    shown_if={
        "length": ("type", "string", "bits"),
        "byte": ("type", "int8", "uint8"),
        "bit": ("type", "bool"),
        **dict.fromkeys(("encoding", "padding"), ("type", "string")),
    },
    hidden_if=dict.fromkeys(("scale", "bits"), ("type", "bool", "string", "bits")),
    parts={
        "scale": (
            *SCALE_PARTS,
            FormHints(
                title="From a register",
                common=("power",),
                labels={"power": "Scale factor register"},
                help={"power": "The register that holds the power of ten, as in SunSpec."},
            ),
        )
    },
)

TAG: Final = FormHints(
    common=("at", "type", "bit", "byte", "length", "order"),
    device_defaults=("order",),
    groups={DATA_FORMAT: ("atomic", "primary")},
    hidden=("write_defaults",),
    labels={"atomic": "Atomic group", "primary": "Includes the CT ratio"},
)

WRITE: Final = FormHints(
    groups={"Command address and function": ("at", "bit", "off_at", "function", "attempts", "readable")},
    labels={"bit": "Command bit", "off_at": "Address for off", "function": "Function code"},
    help={
        "at": "Coil or holding register that commands are written to. Default: the tag's address.",
        "bit": "For a bool: the bit of the register at the command address.",
        "off_at": "A second coil, which is turned on to switch off.",
        "function": "Default: the device's write function.",
        "attempts": "A write without a response is retried only if the read-back shows that it had no "
        "effect.",
    },
    shown_if={
        **dict.fromkeys(("bit", "off_at"), ("at",)),
        "attempts": ("verify", "readback"),
    },
)

EXPOSED: Final = FormHints(
    common=("at", "type", "bit", "byte", "length"),
    groups={DATA_FORMAT: ("order", "scale"), "Bad values": ("bad", "quality", "invalid")},
    labels={"bad": "Instead of a bad value", "quality": "Quality register"},
    help={
        "bad": "Clients get an exception, a substitute, or the last good value (hold), which needs a "
        "quality register."
    },
    parts={"bad": (FormHints(title="Substitute", common=("value",)),)},
)
