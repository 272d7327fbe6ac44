"""Checks a composed frame as a whole, against the inhibits and limits of all tags in it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from drivers.can.database.checks import bit_mask
from drivers.can.database.model import Message, Signal
from drivers.can.signals.encoding import StartValues, can_be_unavailable, is_present, raw_bits, signals_in
from drivers.can.signals.inhibits import InhibitedError, MessageInhibits
from drivers.can.signals.last_frames import ALL_BITS, LastFrames
from drivers.can.signals.multiplexing import multiplexers_above
from drivers.can.wire.frame import Frame
from drivers.can.wire.withdrawal import RepeatedFrame
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.shared_writes import Inhibits
from gateway.core.errors import FoundExpectedError
from gateway.core.pair.late_inhibition import inhibition_check


class FrameChecks:
    """The checks of one outgoing message."""

    def __init__(
        self,
        message: Message,
        starts: StartValues,
        last_frames: LastFrames,
        *,
        address: str,
        inhibits: Inhibits,
        has_partner: bool,
    ) -> None:
        """`address` is from `frame_address`. `inhibits` and `has_partner` are as in `ProtocolHost`."""
        self._message: Final = message
        self._starts: Final = starts
        self._last_frames: Final = last_frames
        self._has_partner: Final = has_partner
        self._writable: Final[dict[str, Signal]] = {}  # by name, as their tags are configured
        self.inhibits: Final = MessageInhibits(message, address, inhibits, last_frames, self._is_optional)

    def add_writable(self, signals: Iterable[Signal]) -> None:
        """Add the signals that have writable tags."""
        self._writable.update({signal.name: signal for signal in signals})

    def checked(self, data: bytes, written: Sequence[Signal], kept: Mapping[str, int]) -> bytes:
        """Return the data of a command with the values of its inhibited bits, or raise ValueError.

        `kept` has the other signals whose values are known.
        """
        if self.inhibits.active():
            data = self.inhibits.apply(data, fixed=self._bits_set_by(written))
        if self._has_partner:
            self._check_known(data, written, kept)
        if self._starts.limits:
            self._check_overlapping(data, written)
        return data

    def repeated(self, data: bytes) -> bytes:
        """Return the data of a repeated frame with the values of its inhibited bits, on the same page."""
        if not self.inhibits.active():
            return data
        multiplexers = [signal for signal in signals_in(self._message, data) if signal.is_multiplexer]
        return self.inhibits.apply(data, fixed=self._bits_set_by(multiplexers), is_repeated=True)

    def warning(self) -> str:
        """Return which commands are rejected because an inhibited value is unknown, or ""."""
        return self.inhibits.warning(self._writable.values()) if self.inhibits.active() else ""

    # Frames in the transmit queue

    def inhibit_error(self, data: bytes, written: Sequence[Signal]) -> InhibitedError | None:
        """Return why an inhibit forbids the frame of a command now, or None."""
        if not self.inhibits.active():
            return None
        try:
            if self.inhibits.apply(data, fixed=self._bits_set_by(written)) != data:
                self.inhibits.apply(data, fixed=ALL_BITS)  # raises, and names the inhibit
        except InhibitedError as error:
            return error
        return None

    def withdrawal_check(
        self, commands: Sequence[Command], data: bytes, written: Sequence[Signal]
    ) -> Callable[[], bool]:
        """Return the `is_withdrawn` of a command's frame. Call it within `execute`."""
        checks = [inhibition_check(command) for command in commands]
        return lambda: any(check() for check in checks) or self.inhibit_error(data, written) is not None

    def is_outdated(self, data: bytes) -> bool:
        """Return whether a repeated frame would change inhibited bits now."""
        try:
            return data != self.repeated(data)
        except InhibitedError:
            return True

    def as_repetition(self, frame: Frame) -> Frame:
        """Return a repeated frame for the transmit queue."""
        repeated = RepeatedFrame(frame)
        repeated.is_withdrawn = partial(self.is_outdated, frame[1])
        return repeated

    # Helpers

    def _check_known(self, data: bytes, written: Sequence[Signal], kept: Collection[str]) -> None:
        """Raise ValueError if a start value from the database might replace one of the partner."""
        present = signals_in(self._message, data)
        known = self._bits_set_by([*written, *(signal for signal in present if signal.name in kept)])
        unknown = [
            signal.name
            for signal in present
            if signal.name in self._writable and signal.name not in self._starts.raws
            if bit_mask(signal) & ~known and not self._is_optional(signal)
            if self._last_frames.with_signal(signal) is None
        ]
        if unknown:
            raise FoundExpectedError(
                f"no value of {' and '.join(unknown)} in {self._message} since this gateway became active",
                "one in the same command, or under `initial` in the device's `messages`",
            )

    def _check_overlapping(self, data: bytes, written: Sequence[Signal]) -> None:
        """Raise ValueError if writing some signals takes another one outside the limits of its tag.

        Tags for exactly the same bits keep their own limits.
        """
        masks, changed = set(map(bit_mask, written)), self._bits_set_by(written)
        for name in self._starts.limits:
            signal = self._message.by_name[name]
            mask = bit_mask(signal)
            if mask in masks or not mask & changed or not is_present(self._message, signal, data):
                continue
            raw, last = raw_bits(signal, data), self._last_frames.with_signal(signal)
            is_unchanged = last is not None and not last.doubtful and raw_bits(signal, last.data) == raw
            if not is_unchanged and (excess := self._starts.describe_excess(self._message, signal, raw)):
                raise FoundExpectedError(f"that the frame would have {excess}", "every tag within its limits")

    def _bits_set_by(self, signals: Iterable[Signal]) -> int:
        """Return the mask of some signals and of the multiplexers that select them."""
        mask = 0
        for signal in signals:
            for level in (signal, *multiplexers_above(self._message, signal)):
                mask |= bit_mask(level)
        return mask

    def _is_optional(self, signal: Signal) -> bool:
        """Return whether J1939's "not available" leaves a signal unchanged."""
        configured = self._writable.get(signal.name, signal)
        return self._message.is_j1939 and can_be_unavailable(self._message, configured)


def rejection(command: Command, error: ValueError) -> CommandResult:
    """Return the result of a command whose frame cannot be composed, or must not be sent."""
    cause = RejectionCause.INHIBITED if isinstance(error, InhibitedError) else RejectionCause.VALUE
    return command.result(Outcome.REJECTED, str(error), cause=cause)
