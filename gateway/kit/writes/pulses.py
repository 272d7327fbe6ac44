"""Times the pulses of one link. The end of each is stored first, and is sent until the device confirms it.

An end is an ordinary write, whose bytes expire with the link's timeout. A pulse is interrupted if another
driver, process or gateway has left its end in the store. Its last "on" or "off" may then still be on its way,
so its end is sent at once and again after that timeout, and other commands for its output wait for that.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
from collections.abc import Callable, Collection, Coroutine, Sequence
from typing import Any, Final, Generic, Protocol, Self, TypeVar

import msgspec

from gateway.aio.tasks.backoff import Backoff
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.pulses import NO_LINK, PulseEnd, PulseStore, SharedPulseStore
from gateway.core.errors import StorageError
from gateway.core.pair.late_inhibition import HOLDS_ROLE, INHIBITION
from gateway.kit.line_queue import URGENCY, Urgency

_QUEUE_TIMEOUT_NS: Final = 5 * NS_PER_S  # for one attempt to end a pulse
_ROLE_LOST: Final = "this gateway lost the active role while the pulse began"
_REPEATED: Final = "it was interrupted, so its end is sent again when its last write has expired"
_CLOSING_PAUSE_S: Final = 0.25  # between attempts while a stop waits for an end
_READ_DELAYS_S: Final = (0.0, 0.2, 1.8)  # between the reads after a pulse, as a device may apply its end late


class HeldEndError(Exception):
    """The end of a pulse must not be sent now, because its address is gone or means something else."""


class Effect(enum.Enum):
    """What a command does to its output, which decides how long it waits for an interrupted pulse."""

    TURNS_OFF = enum.auto()  # like the end, so it does not wait
    SETS = enum.auto()  # waits until its deadline
    OPERATES = enum.auto()  # a pulse or double command: half of that, so that its sender is still waiting

    @classmethod
    def of(cls, command: Command, duration_ns: int) -> Effect:
        """Return the effect of a command that writes its value as it is, or pulses for `duration_ns`."""
        if duration_ns:
            return cls.OPERATES
        return cls.TURNS_OFF if command.value is False else cls.SETS


class PulsedOutput(Protocol):
    """The physical address of an output, as a frozen `msgspec.Struct`. Its fields are stored with an end."""

    def __str__(self) -> str:
        """Return the address for messages. It is also the key of the stored end within its peer."""
        ...

    def overlaps(self, other: Self) -> bool:
        """Return whether a write to one of the outputs can change the other."""
        ...


OutputT = TypeVar("OutputT", bound=PulsedOutput)
OutputT_contra = TypeVar("OutputT_contra", contravariant=True)


class OutputSwitch(Protocol[OutputT_contra]):
    """The two writes of a pulse. Each returns its failure, or None if the device has confirmed it."""

    async def turn_on(
        self, command: Command, output: OutputT_contra, duration_ns: int
    ) -> CommandResult | None:
        """Turn the output on, like any other write for `command`. An end also follows `Outcome.UNKNOWN`."""
        ...

    async def turn_off(self, command: Command, output: OutputT_contra) -> CommandResult | None:
        """Turn the output off. No inhibit applies to `command`, whose tag may no longer exist.

        The call is repeated until it succeeds. Raise `HeldEndError` instead of writing to hold the end, which
        raises an alarm at once.
        """
        ...


class _Pulse:
    """A pulse that occupies its output until its stored end is removed."""

    task: asyncio.Task[None]

    def __init__(self, tag: tuple[str, str], *, expires_ns: int | None = None) -> None:
        self.tag: Final = tag  # with its device
        self.expires_ns: Final = expires_ns  # if it was interrupted: when its last write can no longer arrive
        self.is_timed = expires_ns is None  # its time is not over
        self.is_failing = False  # its end has failed, and nothing suggests that the next attempt will succeed
        self.waiting = 0  # commands
        self.ends_ns = 0  # the time of its end; 0 until the output is on

    @property
    def rejects_commands(self) -> bool:
        """Whether commands for its output are rejected, instead of waiting."""
        return self.expires_ns is None or self.is_failing


class Pulses(Generic[OutputT]):
    """The pulses of one link, at most one for each output."""

    def __init__(
        self,
        peer: str,
        output_type: type[OutputT],
        switch: OutputSwitch[OutputT],
        *,
        timeout_ns: int,
        clock: Clock,
        read_tags: Callable[[str, Collection[str]], None],
        log: logging.Logger,
        reconnect_now: Callable[[], None] = lambda: None,
        on_error: Callable[[Exception], None] | None = None,
    ) -> None:
        """`peer` is the link's physical address, under which the ends are stored. It differs between drivers.

        `timeout_ns` is the link's timeout for a write. `read_tags` must ignore unknown names. `reconnect_now`
        is called before an end is repeated. A driver either awaits `run`, or calls `resume` and `stop` and
        passes `on_error` for internal errors.
        """
        self._peer: Final = peer
        self._output_type: Final = output_type
        self._switch: Final = switch
        self._timeout_ns: Final = timeout_ns
        self._clock: Final = clock
        self._read_tags: Final = read_tags
        self._log: Final = log
        self._reconnect_now: Final = reconnect_now
        self._errors: Final[asyncio.Queue[Exception]] = asyncio.Queue(1)
        self._on_error: Final = on_error or self._raise_in_run
        self._store: PulseStore | None = None
        self._active: Final[dict[OutputT, _Pulse]] = {}
        self._tasks: Final[set[asyncio.Task[None]]] = set()
        self._closing: Final = asyncio.Event()
        self._retry: Final = asyncio.Event()
        self._unwatch: Callable[[], None] | None = None

    def use_store(self, store: PulseStore) -> None:
        """Set the store; see `PulsingDriver.store_pulses_in`."""
        self._store = store

    async def run(self) -> None:
        """Send the stored ends and time new pulses until cancelled."""
        try:
            self.resume()
            raise await self._errors.get()
        finally:
            self.stop()

    def _raise_in_run(self, error: Exception) -> None:
        if self._errors.empty():
            self._errors.put_nowait(error)

    def resume(self) -> None:
        """Start sending the ends that an earlier driver or process has left."""
        self._closing.clear()
        if isinstance(self._store, SharedPulseStore) and self._unwatch is None:
            self._unwatch = self._store.watch(self._abandon, self._send_stored_ends)
        self._send_stored_ends()

    def _send_stored_ends(self) -> None:
        if (store := self._store) is not None:
            for end in store.ends_for(self._peer):
                output = msgspec.convert(end.write, self._output_type)
                if output not in self._active:
                    expires_ns = self._clock.monotonic_ns() + self._timeout_ns
                    pulse = _Pulse((end.device, end.tag), expires_ns=expires_ns)
                    self._occupy(output, pulse, self._end(store, output, pulse, end))

    def _abandon(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._active.clear()

    def stop(self) -> None:
        """Stop sending. The ends stay stored for the next driver with this peer."""
        self._closing.set()
        self._abandon()
        if self._unwatch is not None:
            self._unwatch()
            self._unwatch = None
        if (store := self._store) is not None:
            for end in store.ends_for(self._peer):
                store.mark_overdue(end, NO_LINK)

    def retry_now(self) -> None:
        """Resend the overdue ends without waiting for their backoff."""
        self._retry.set()
        for pulse in self._active.values():
            pulse.is_failing = False

    def is_pulsing(self) -> bool:
        """Return whether a pulse has begun whose time is not over."""
        return any(pulse.is_timed for pulse in self._active.values())

    def end_times_ns(self) -> list[int]:
        """Return when the line is needed to end each pulse on time, or 0 for one that is beginning."""
        return [
            pulse.ends_ns
            for pulse in self._active.values()
            if pulse.expires_ns is None and not pulse.is_failing
        ]

    async def end_all(self) -> None:
        """End all pulses now and begin no more; see `PulsingDriver.end_pulses`."""
        self._closing.set()
        self.retry_now()
        if self._active:
            await asyncio.wait([pulse.task for pulse in self._active.values()])

    def busy_reason(self, outputs: Sequence[OutputT], tag: tuple[str, str] | None = None) -> str:
        """Return why a write to `outputs` would be rejected now, or "". The end of a pulse would undo it.

        A driver whose ends follow their tag to another address also passes the device and the tag.
        """
        busy = (output for output, pulse in self._pulses_on(outputs, tag) if pulse.rejects_commands)
        return next(map(_not_ended, busy), "")

    async def admit(
        self, command: Command, effect: Effect, outputs: Sequence[OutputT], tag: tuple[str, str] | None = None
    ) -> CommandResult | None:
        """Return None when no pulse can undo a command's write to `outputs`, or else the command's failure.

        Call it before each write, and for all values of a recipe before its first. See also `busy_reason`.
        """
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        until_ns = command.deadline_monotonic_ns - (left_ns // 2 if effect is Effect.OPERATES else 0)
        while pulses := [
            (output, pulse)
            for output, pulse in self._pulses_on(outputs, tag)
            # "Off" must not overtake an older command of another tag.
            if effect is not Effect.TURNS_OFF or pulse.expires_ns is None or pulse.waiting
        ]:
            output, pulse = pulses[0]
            reason = _not_ended(output)
            if pulse.rejects_commands:
                return command.result(Outcome.REJECTED, reason, cause=RejectionCause.BUSY)
            if pulse.expires_ns is not None and pulse.expires_ns < until_ns:
                pulse.waiting += 1
                try:
                    await asyncio.wait([pulse.task], timeout=(until_ns - self._clock.monotonic_ns()) / 1e9)
                finally:
                    pulse.waiting -= 1
            if not pulse.task.done() or pulse.task.cancelled():
                reason += ": it was interrupted, and this command cannot wait until its end is certain"
                return command.result(Outcome.REJECTED, reason, cause=RejectionCause.BUSY, is_transient=True)
        return None

    def _pulses_on(
        self, outputs: Sequence[OutputT], tag: tuple[str, str] | None
    ) -> list[tuple[OutputT, _Pulse]]:
        return [
            (output, pulse)
            for output, pulse in self._active.items()
            if not pulse.task.done() and (pulse.tag == tag or any(map(output.overlaps, outputs)))
        ]

    async def begin(self, command: Command, output: OutputT, duration_ns: int) -> CommandResult | None:
        """Begin a pulse, and return None when the device has confirmed that. The end follows in a task."""
        if self._store is None:
            reason = "only a running gateway can store the end of a pulse"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.STORAGE)
        if self._closing.is_set():
            return command.result(Outcome.REJECTED, "the link is closing", cause=RejectionCause.OFFLINE)
        if others := self._pulses_on((output,), None):  # one began while the command was prepared
            return command.result(Outcome.REJECTED, _not_ended(others[0][0]), cause=RejectionCause.BUSY)
        begun: asyncio.Future[CommandResult | None] = asyncio.get_running_loop().create_future()
        pulse = _Pulse((command.device, command.tag))
        self._occupy(output, pulse, self._pulse(self._store, command, output, pulse, duration_ns, begun))
        awaited: list[asyncio.Future[Any]] = [begun, pulse.task]
        await asyncio.wait(awaited, return_when=asyncio.FIRST_COMPLETED)
        if not begun.done():
            return command.result(
                Outcome.UNKNOWN,
                "the link stopped while the pulse began" if self._closing.is_set() else _ROLE_LOST,
            )
        return begun.result()

    async def _pulse(
        self,
        store: PulseStore,
        command: Command,
        output: OutputT,
        pulse: _Pulse,
        duration_ns: int,
        begun: asyncio.Future[CommandResult | None],
    ) -> None:
        write = msgspec.to_builtins(output)
        end = PulseEnd(
            peer=self._peer, output=str(output), device=command.device, tag=command.tag, write=write
        )
        try:
            await store.add(end)
        except StorageError as error:
            reason = f"cannot store the end of the pulse: {error}"
            begun.set_result(command.result(Outcome.REJECTED, reason, cause=RejectionCause.STORAGE))
            return
        failure = await self._switch.turn_on(command, output, duration_ns)
        begun.set_result(failure)
        pulse.ends_ns = self._clock.monotonic_ns() + (duration_ns if failure is None else 0)
        if failure is None and await _is_set_within(self._closing, duration_ns / 1e9):
            self._log.warning(
                "pulse ends early because its link is closing", extra={"target": command.target}
            )
        pulse.is_timed = False
        if failure is None or failure.outcome is Outcome.UNKNOWN:
            await self._end(store, output, pulse, end)
        else:
            await _remove(store, end)

    async def _end(self, store: PulseStore, output: OutputT, pulse: _Pulse, end: PulseEnd) -> None:
        # The task has a copy of the command's context. A change of role cancels the task instead.
        INHIBITION.set(None)
        HOLDS_ROLE.set(None)
        URGENCY.set(Urgency.COMMAND)
        sent_ns = await self._send_end(store, output, pulse, end)
        if pulse.expires_ns is not None and sent_ns < pulse.expires_ns:
            store.mark_overdue(end, _REPEATED)
            await asyncio.sleep((pulse.expires_ns - self._clock.monotonic_ns()) / 1e9)
            await self._send_end(store, output, pulse, end)
        self._spawn(self._read_after(end))
        await _remove(store, end)

    async def _send_end(self, store: PulseStore, output: OutputT, pulse: _Pulse, end: PulseEnd) -> int:
        """Repeat the end of a pulse until the device confirms it. Return when that attempt began."""
        backoff = Backoff(first_s=0.1, limit_s=5.0)
        while True:
            self._retry.clear()
            began_ns = self._clock.monotonic_ns()
            command = Command(
                id="",
                device=end.device,
                tag=end.tag,
                value=False,
                issuer="",
                received_ns=self._clock.wall_ns(),
                deadline_monotonic_ns=began_ns + _QUEUE_TIMEOUT_NS,
            )
            try:
                failure = await self._switch.turn_off(command, output)
            except HeldEndError as error:
                remedy = (
                    f"to end it, give a pulsed tag named {end.device}/{end.tag} the output's present address"
                )
                store.mark_overdue(end, f"its end is held, because {error}; {remedy}", is_held=True)
            else:
                if failure is None:
                    pulse.is_failing = False
                    return began_ns
                store.mark_overdue(end, failure.reason)
            pulse.is_failing = not self._retry.is_set()
            pause_s = _CLOSING_PAUSE_S if self._closing.is_set() else backoff.wait_s()
            if not await _is_set_within(self._retry, pause_s):
                self._reconnect_now()

    async def _read_after(self, end: PulseEnd) -> None:
        for delay_s in _READ_DELAYS_S:
            await asyncio.sleep(delay_s)
            self._read_tags(end.device, (end.tag,))

    def _occupy(self, output: OutputT, pulse: _Pulse, work: Coroutine[Any, Any, None]) -> None:
        """Run `work`, and keep commands away from the output until it has finished."""

        def release(_task: asyncio.Task[None]) -> None:
            if self._active.get(output) is pulse:
                del self._active[output]

        self._active[output], pulse.task = pulse, self._spawn(work)
        pulse.task.add_done_callback(release)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work, name=f"pulse {self._peer}")
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            self._on_error(error)  # the driver restarts, and resumes from the store


def _not_ended(output: object) -> str:
    return f"the pulse on {output} has not ended"


async def _remove(store: PulseStore, end: PulseEnd) -> None:
    """Remove an end, and retry until that succeeds: after a restart, it would undo a later command."""
    backoff = Backoff(first_s=1.0, limit_s=5.0)
    while True:
        try:
            return await store.remove(end)
        except StorageError as error:
            store.mark_overdue(end, f"its end cannot be recorded: {error}")
        await asyncio.sleep(backoff.wait_s())


async def _is_set_within(event: asyncio.Event, timeout_s: float) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            return await event.wait()
    return False
