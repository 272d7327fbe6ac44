"""The configuration model of a DNP3 master link: the connection and the polling schedule."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field

from drivers.dnp3.wiring import StationAddress, Wiring
from gateway.config.form_hints import NETWORK, SERIAL_CHOICES, TIMING, FormHints
from gateway.config.model import Model
from gateway.config.models import Device, Link
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output

LOCAL: Final = 1  # the usual master address
_CLASSES: Final = (1, 2, 3)
EventClass = Annotated[int, Field(ge=1, le=3)]


class Poll(Model):
    """The event poll interval of each class. Classes without one are not polled periodically."""

    class1_ns: Annotated[int, Duration("100ms", "30d")] | None = Field(
        None, alias="class1", description="Poll interval for class 1 events."
    )
    class2_ns: Annotated[int, Duration("100ms", "30d")] | None = Field(
        None, alias="class2", description="Poll interval for class 2 events."
    )
    class3_ns: Annotated[int, Duration("100ms", "30d")] | None = Field(
        None, alias="class3", description="Poll interval for class 3 events."
    )

    def periods(self) -> dict[int, int]:
        """Return the configured poll interval in ns for each class."""
        intervals = dict(zip(_CLASSES, (self.class1_ns, self.class2_ns, self.class3_ns), strict=True))
        return {number: every_ns for number, every_ns in intervals.items() if every_ns is not None}


class Dnp3Link(Wiring, Link):
    """A connection to one or more outstations, with the gateway as the master."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="DNP3",
        common=("transport", "host", "port", "serial", "local"),
        labels={
            "local": "Master address",
            "port": "Serial port",
            "integrity": "Integrity poll",
            "poll": "Event polls",
            "unsolicited": "Unsolicited classes",
            "security": "Update keys",
            "time_every": "Time sync interval",
            "proven": "Authenticated responses",
        },
        examples={"host": "10.0.0.5:20000"},
        shown_if={
            "host": ("transport", "tcp", "tls", "udp"),
            **dict.fromkeys(("port", "serial"), ("transport", "serial")),
            **dict.fromkeys(("ca", "cert", "key_file", "server_name"), ("transport", "tls")),
            "rs485": ("transport", "serial"),
            **dict.fromkeys(("authority", "key_age", "aggressive_mode", "proven"), ("security",)),
        },
        groups={
            "Polling and events": ("integrity", "unsolicited", "acknowledge", "confirm_within", "poll"),
            "Clock": ("time_zone", "time_sync", "time_every", "time_procedure"),
            "Secure Authentication": ("security", "authority", "key_age", "aggressive_mode", "proven"),
            NETWORK: ("listen", "allow", "shared_line"),
            TIMING: ("select_timeout", "confirmed_data"),
        },
        choices={"serial": SERIAL_CHOICES},
    )

    driver: Literal["dnp3"] = Field(description="The protocol of the link.")
    role: Literal["master"] = Field(
        "master",
        description="master: the gateway polls outstations. `role: outstation` has other keys.",
    )
    local: StationAddress = Field(LOCAL, description="The gateway's own address on the link, 0 to 65519.")
    timeout_ns: Annotated[int, Duration("100ms", "5m")] = Field(
        "5s", validate_default=True, alias="timeout", description="Response timeout."
    )
    integrity_ns: Annotated[int, Duration("0s", "30d")] = Field(
        "1h",
        validate_default=True,
        alias="integrity",
        description="Interval between integrity polls (all events, then all values). 0s: only at startup and "
        "after events were lost.",
    )
    poll: Poll | None = Field(
        None,
        description="Event poll intervals: `{class1: 2s, class2: 10s}`. Default: each class every 5 s. With "
        "`unsolicited`, the other classes are polled every minute and whenever the outstation indicates "
        "pending events.",
    )
    unsolicited: list[EventClass] = Field(
        default_factory=list,
        description="Classes that the outstation reports in unsolicited responses: `[1, 2, 3]`. If it "
        "rejects this, they are polled.",
    )
    time_sync: Literal["on_request", "never"] = Field(
        "on_request",
        description="on_request: set the outstation's clock when it indicates NEED_TIME, provided that the "
        "gateway's clock is synchronised.",
    )
    time_every_ns: Annotated[int, Duration("0s", "30d")] = Field(
        "0s",
        validate_default=True,
        alias="time_every",
        description="Interval for setting the outstation's clock without a request; 0s: never.",
    )
    time_procedure: Literal["lan", "serial", "plain"] | None = Field(
        None,
        description="Time synchronisation procedure. lan: the outstation records when a message arrived and "
        "is then sent that time; serial: the line delay is measured first; plain: the time is written "
        "directly. Default: serial on a serial port, otherwise lan.",
    )
    security: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with the update keys for Secure Authentication. It has one line for each "
        "outstation that requires it: its address, the gateway's user number there, and the key in "
        "hexadecimal.",
    )
    authority: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="With `security`: file with the keys of the authority that changes update keys. It has "
        "one line per outstation: its address, the key in hexadecimal, and the authority's name for it. The "
        "gateway then changes the keys automatically and writes them to the `security` file.",
    )
    key_age_ns: Annotated[int, Duration("1h", "3650d")] = Field(
        "365d",
        validate_default=True,
        alias="key_age",
        description="With `authority`: age at which an update key is changed.",
    )
    aggressive_mode: bool = Field(
        False,
        description="With `security`: after the first challenge, include authentication in critical "
        "requests, which saves a round trip. A request that is delayed in transit then stays valid until the "
        "next one.",
    )
    proven: list[Literal["polls", "commands", "unsolicited"]] = Field(
        default_factory=list,
        description="With `security`: the responses that the outstation must authenticate before they are "
        "used: responses to polls, responses to commands, and unsolicited responses. Each challenge takes a "
        "round trip.",
    )
    shared_line: bool = Field(
        False,
        description="Whether the outstations share one serial line behind a device server. They are then "
        "polled one at a time.",
    )
    select_timeout_ns: Annotated[int, Duration("1s", "5m")] = Field(
        "10s",
        validate_default=True,
        alias="select_timeout",
        description="How long a select from a control centre or bridge waits for its operate. No other "
        "requests are sent to the outstation meanwhile. Must be below the outstation's own select timeout.",
    )
    acknowledge: Literal["committed", "received"] = Field(
        "committed",
        description="When events are confirmed. committed: once they are on disk; received: immediately, so "
        "a power cut can lose some.",
    )
    confirm_within_ns: Annotated[int, Duration("100ms", "5m")] = Field(
        "4s",
        validate_default=True,
        alias="confirm_within",
        description="The outstation's shortest confirmation timeout. If the journal takes longer, polling "
        "pauses and the outstation keeps its events.",
    )

    def wire(self) -> str | None:
        return Wiring.wire(self)

    def files(self) -> tuple[str, ...]:
        return (*super().files(), *(path for path in (self.security, self.authority) if path is not None))

    def problems(self) -> Iterable[Problem]:
        yield from self.wiring_problems()
        if self.time_sync == "never" and self.time_every_ns:
            yield Problem(("time_every",), "time_every with time_sync: never", "on_request, or no time_every")
        if self.aggressive_mode and self.security is None:
            yield Problem(("aggressive_mode",), "aggressive_mode without keys", "a key file in security")
        if self.authority is not None and self.security is None:
            yield Problem(("authority",), "authority without keys", "a key file in security")
        if self.proven and self.security is None:
            yield Problem(("proven",), "proven without keys", "a key file in security")
        if len(set(self.unsolicited)) < len(self.unsolicited):
            yield Problem(("unsolicited",), "a duplicate class", "each class once")

    def clock_effects(self, devices: Mapping[str, object]) -> Iterable[str]:
        """Name the outstations whose clocks are set. Implements `LinkNeedsClock`."""
        names = [
            name
            for name, device in devices.items()
            if (getattr(device, "time_sync", None) or self.time_sync) != "never"
        ]
        if names:
            yield f"the gateway sets the clock of {', '.join(names)}; `time_sync: never` prevents that"

    def write_timeout_ns(self, device: Device, _tag: Tag) -> int:
        return 0 if self.transport in {"serial", "udp"} else getattr(device, "command_timeout_ns", 0)

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.BUS if self.transport == "serial" or self.shared_line else Output.SESSION
