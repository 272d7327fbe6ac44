"""DBC attributes: their definitions, their defaults, and their values for messages and signals."""

from __future__ import annotations

import re
from typing import Final

_VALUE: Final = r'(?:"((?:[^"\\]++|\\"(?!\s*;)|\\(?!"(?!\s*;)))*)"|([-+]?[\d.]+(?:[eE][-+]?\d+)?))'
_DEFINITION: Final = re.compile(r'BA_DEF_\s+(?:\w+_\s+)?"([^"]*)"\s*(\w+)\s*([^;]*);', re.DOTALL)
_DEFAULT: Final = re.compile(rf'BA_DEF_DEF_\s+"([^"]*)"\s*{_VALUE}\s*;')
_ATTRIBUTE: Final = re.compile(
    rf'BA_\s+"([^"]*)"\s*(?:BO_\s+(\d+)\s|SG_\s+(\d+)\s+(\S+)\s|(?:BU_|EV_)\s+(\S+)\s)?\s*{_VALUE}\s*;'
)
_FRAME_FORMATS: Final = {
    0: "StandardCAN",
    1: "ExtendedCAN",
    3: "J1939PG",
    14: "StandardCAN_FD",
    15: "ExtendedCAN_FD",
}
_EVENT_WORDS: Final = ("event", "spontan", "change", "write", "trigger", "request")
_NANOSECONDS: Final = 1_000_000  # per millisecond
_CYCLE_MAX_MS: Final = 86_400_000


class Attributes:
    """The attributes of one DBC file. A signal is identified by its message ID and its short name."""

    def __init__(self) -> None:
        self._choices: Final[dict[str, list[str]]] = {}
        self._defaults: Final[dict[str, str]] = {}
        self._values: Final[dict[tuple[str, int, str], str]] = {}

    # Statement parsers. Each returns False if the statement is malformed.

    def definition(self, text: str) -> bool:
        """Parse a definition such as `BA_DEF_ BO_ "VFrameFormat" ENUM "StandardCAN","ExtendedCAN";`."""
        matched = _DEFINITION.match(text)
        if matched and matched[2] == "ENUM":
            self._choices[matched[1]] = re.findall(r'"([^"]*)"', matched[3])
        return matched is not None

    def default(self, text: str) -> bool:
        """Parse a default such as `BA_DEF_DEF_ "GenMsgCycleTime" 100;`."""
        if matched := _DEFAULT.match(text):
            self._defaults[matched[1]] = matched[3] if matched[2] is None else matched[2]
        return matched is not None

    def value(self, text: str) -> bool:
        """Parse a value such as `BA_ "SPN" SG_ 2364540158 EngineSpeed 190;`."""
        matched = _ATTRIBUTE.match(text)
        if matched:
            name, message, number, signal, node, quoted, unquoted = matched.groups()
            key = name, int(message or number or -1), signal or node or ""
            self._values[key] = unquoted if quoted is None else quoted
        return matched is not None

    # Lookups. A `message` of -1 stands for the file itself or one of its nodes.

    def text(self, name: str, message: int = -1, signal: str = "") -> str:
        """Return an attribute's value as text, or its label if it is an enumeration.

        If it is not set, return its default, or an empty string.
        """
        value = self._values.get((name, message, signal))
        if value is None:
            return self._defaults.get(name, "")
        choices = self._choices.get(name)
        if choices and value.isdigit() and int(value) < len(choices):
            return choices[int(value)]
        return value

    def number(self, name: str, message: int, signal: str = "") -> int | float | None:
        """Return an attribute's value or default as a number, or None if it is not numeric."""
        value = self._values.get((name, message, signal), self._defaults.get(name, ""))
        try:
            number = float(value)
        except ValueError:
            return None
        return int(number) if number.is_integer() else number

    def frame_format(self, message: int) -> str:
        """Return the frame format (`StandardCAN`, `ExtendedCAN`, `J1939PG` …), or "" if it is
        not specified.
        """
        value = self.text("VFrameFormat", message)
        return _FRAME_FORMATS.get(int(value), "") if value.isdigit() else value

    def is_j1939(self, message: int, *, is_extended: bool) -> bool:
        """Return whether the message is marked as J1939, or has no frame format of its own in
        a J1939 file.
        """
        if self.frame_format(message) == "J1939PG":
            return is_extended
        has_frame_format = ("VFrameFormat", message, "") in self._values
        return is_extended and not has_frame_format and "J1939" in self.text("ProtocolType").upper()

    def event_type(self, message: int) -> str:
        """Return the send type if it allows the message to pause despite having a cycle time, else ""."""
        send_type = self.text("GenMsgSendType", message)
        normalised = re.sub(r"[^a-z]", "", send_type.lower())
        is_cyclic = "cycl" in normalised or "period" in normalised
        may_pause = "ifactive" in normalised or (
            not is_cyclic and any(part in normalised for part in _EVENT_WORDS)
        )
        return send_type if may_pause and self.number("GenMsgCycleTime", message) else ""

    def cycle_ns(self, message: int) -> int:
        """Return the message's cycle time, or 0 if it has none.

        The default cycle time does not apply to messages that are not sent cyclically.
        """
        if self.event_type(message):
            return 0
        cycle_ms = self.number("GenMsgCycleTime", message) or 0
        is_explicit = ("GenMsgCycleTime", message, "") in self._values
        send_type = self.text("GenMsgSendType", message).lower()
        if send_type and not is_explicit and "cycl" not in send_type and "period" not in send_type:
            return 0
        return int(cycle_ms * _NANOSECONDS) if 0 < cycle_ms <= _CYCLE_MAX_MS else 0
