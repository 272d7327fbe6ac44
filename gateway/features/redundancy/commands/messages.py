"""Lets one of the two gateways handle each command message, although both receive it.

The active gateway commits a receipt and then handles the message. The other holds its copy until the receipt
appears, and handles the remaining ones, in order, if it takes over.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import msgspec

from gateway.aio.tasks.waiting import wait_or_set
from gateway.cluster.commanding.executor import RETRY_S
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import NS_PER_S
from gateway.core.command import CommandResult, Outcome
from gateway.core.pair.duty import Duty, Output
from gateway.features.redundancy.cadence import until_tick
from gateway.features.redundancy.commands.receipts import Interruptions, Receipts, digest_of
from gateway.features.redundancy.ports import NotActiveError, Pair
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.translate.commands.command import ParsedCommand
from gateway.pipeline.translate.commands.command_group import ParsedGroup

_log = logging.getLogger("gateway.redundancy")

# Limit (Commands): Command messages that a gateway of a pair holds until one of the two takes them.
# Beyond: Further ones are left to the partner, with a warning.
HELD_MAX: Final = 4096
HOLD_NS: Final = 15 * NS_PER_S  # covers a failover, and the longest planned switch
_BATCH: Final = 16  # of the messages that have piled up during a takeover
_FRESH_NS: Final = NS_PER_S  # the receipt of a younger message may still be on its way
_CONNECT_NS: Final = 5 * NS_PER_S  # after a takeover: for links to connect, and for held messages to run
_WARNING_NS: Final = 60 * NS_PER_S
_CHECK_S: Final = 1.0
_PACE_S: Final = 0.02

HELD: Final = QueueLimit(
    noun="command_held",
    unit="messages",
    what="command messages that neither gateway of the pair has taken yet",
    beyond="further ones are left to the partner",
    lost="dropped",
)


class _Held(msgspec.Struct, eq=False):
    message: CommandMessage
    digest: str
    arrived_ns: int
    term: int | None  # of the gate, if this gateway was taking messages at the time


class MessageTurns:
    """Implements `MessageSharing`."""

    def __init__(self, pair: Pair) -> None:
        self._pair: Final = pair
        self._now_ns: Final = pair.ports.clock.monotonic_ns
        self._dispatcher: Final = pair.ports.host(CommandDispatcher)
        self._interruptions: Final = Interruptions(pair)
        self._receipts: Final = Receipts(pair, self._interruptions)
        self._held: list[_Held] = []
        self._due: Final = asyncio.Event()
        self._duty_ns = 0  # when the duty last changed
        self._dropped = 0
        self._copy_reason: Final = (
            f"not executed again: gateway {pair.spec.partner} has recently handled an identical message"
        )
        self._warning, self._warning_until_ns = "", 0
        self.is_busy = False  # receipts may be committed for messages that the dispatcher does not have yet
        pair.gate.on_change(self._on_duty)

    @property
    def is_draining(self) -> bool:
        """As `MessageSharing.is_draining`."""
        return self._pair.role.is_draining

    @property
    def _is_taking(self) -> bool:
        return self._pair.gate.allows(Output.WRITE) and not self.is_draining

    def _on_duty(self) -> None:
        self._duty_ns = self._now_ns()
        if self._is_taking:
            self._receipts.begin_term()
            self._receipts.read()
        self._due.set()

    def offer(self, message: CommandMessage) -> None:
        """As `MessageSharing.offer`."""
        if self._interruptions.may_be_late(message.uplink):
            arrival = msgspec.structs.replace(message.arrival, redelivered=True)
            message = msgspec.structs.replace(message, arrival=arrival)
        if self._is_taking and self._pair.role.is_forced:
            if self._receipts.use(digest_of(message)) is not None:
                message.acknowledge()
                self._reply_to_copy(message)
            else:
                self._dispatcher.handle_message(message)
            return
        if self._is_taking:
            self._due.set()
        else:  # otherwise the broker would hold back further messages, or send this one again
            message.acknowledge()
            message = msgspec.structs.replace(message, acknowledge=lambda: None)
        held = _Held(
            message, digest_of(message), self._now_ns(), self._pair.gate.term if self._is_taking else None
        )
        if len(self._held) < HELD_MAX:
            self._held.append(held)
        else:
            self._drop(held, f"{HELD_MAX} messages were already waiting")

    async def run(self) -> None:
        """Take or discard the held messages until cancelled."""
        await self._receipts.load()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._receipts.keep_saved())
            tasks.create_task(self._maintain_receipts())
            while True:
                self._due.clear()
                self._discard()
                if not (self._held and self._is_taking):
                    await wait_or_set(until_tick(_CHECK_S), self._due)
                elif batch := self._ready():
                    await self._take(batch)
                else:
                    await asyncio.sleep(_PACE_S)

    async def _maintain_receipts(self) -> None:
        while True:
            await asyncio.sleep(until_tick(_CHECK_S))
            self._interruptions.update()
            if self._is_taking:
                self._receipts.read()
            if self._is_taking and not self._pair.role.is_forced:
                with suppress(StoreUnavailableError):  # the role reports it
                    await self._receipts.prune()

    def _discard(self) -> None:
        """Remove the messages that the partner has taken, and those that it is too late to execute."""
        now_ns, is_taking = self._now_ns(), self._is_taking
        if not is_taking and self._pair.role.has_majority:
            self._receipts.read()
        taken = {
            held: seen_ns
            for held in self._held
            if (is_taking or now_ns - held.arrived_ns >= _FRESH_NS)
            and (seen_ns := self._receipts.use(held.digest)) is not None
        }
        overtaken: set[str] = set()  # uplinks
        kept = []
        for held in reversed(self._held):
            if held in taken:
                held.message.acknowledge()
                if is_taking and held.term == self._pair.gate.term:
                    self._reply_to_copy(held.message)
                else:
                    overtaken.add(held.message.uplink)
                    if held.arrived_ns - taken[held] > _FRESH_NS:
                        self._warn(held.message, self._copy_reason)  # it may be a new command
            elif held.message.uplink in overtaken:
                self._drop(held, "the partner has missed it, and has handled a later one")
            elif now_ns - held.arrived_ns > HOLD_NS or self._pair.role.is_forced:
                self._receipts.note_dropped(held.digest)
                self._drop(held, "no gateway is known to have taken it in time")
            else:
                kept.append(held)
        self._held = kept[::-1]

    def _ready(self) -> list[_Held]:
        """Return the next messages. Those that have piled up during a takeover must not overflow a queue."""
        if self._now_ns() - self._duty_ns >= _CONNECT_NS:
            return self._held[:]
        batch: list[_Held] = []
        busy = self._dispatcher.busy_devices()
        for held in self._held[:_BATCH]:
            devices = self._devices_of(held.message)
            has_waited = held.term is None or self._now_ns() - held.arrived_ns > _PACE_S * NS_PER_S
            if any(map(self._dispatcher.offline_reason, devices)) or (has_waited and devices & busy):
                break
            batch.append(held)
            busy |= devices
        return batch

    def _devices_of(self, message: CommandMessage) -> set[str]:
        _, parsed = self._dispatcher.parse(message.uplink, message.topic, message.payload)
        parts = parsed.parts if isinstance(parsed, ParsedGroup) else (parsed,)
        return {part.device for part in parts if isinstance(part, ParsedCommand)}

    async def _take(self, batch: list[_Held]) -> None:
        self.is_busy = True
        try:
            is_taken = await self._commit(batch)
        finally:
            self.is_busy = False
        if not is_taken:
            return
        del self._held[: len(batch)]
        for held in batch:
            message, waited_ns = held.message, self._now_ns() - held.arrived_ns
            if waited_ns > _FRESH_NS:  # its delivery no longer proves its age
                arrival = msgspec.structs.replace(message.arrival, expiry_ns=None)
                message = msgspec.structs.replace(message, arrival=arrival)
            self._dispatcher.handle_message(message)

    async def _commit(self, batch: list[_Held]) -> bool:
        gate, term = self._pair.gate, self._pair.gate.term
        while (
            gate.term == term
            and gate.allows(Output.WRITE)
            and self._now_ns() - batch[0].arrived_ns <= HOLD_NS
        ):
            try:
                await self._receipts.commit([held.digest for held in batch])
            except (StoreUnavailableError, NotActiveError):
                await asyncio.sleep(RETRY_S)
            else:
                return True
        return False

    def _reply_to_copy(self, message: CommandMessage) -> None:
        """Reply to a message that is either a late copy, or a new one that equals one that was missed."""
        rule, parsed = self._dispatcher.parse(message.uplink, message.topic, message.payload)
        if rule is None or parsed is None:
            return
        result = self._dispatcher.result_of(parsed.id or "", issuer=f"uplink:{message.uplink}")
        if result is None:
            result = CommandResult(id=parsed.id or "", outcome=Outcome.UNKNOWN, reason=self._copy_reason)
            self._warn(message, self._copy_reason)
        rule.reply(message, parsed, result, self._pair.ports.clock.wall_ns())

    def _drop(self, held: _Held, reason: str) -> None:
        """Discard a message without a response, which could contradict that of the partner."""
        held.message.acknowledge()
        self._dropped += 1
        is_old_copy = held.message.arrival.retained or held.message.arrival.redelivered
        if not (is_old_copy and self._pair.gate.duty is Duty.STANDBY):
            self._warn(held.message, reason)

    def _warn(self, message: CommandMessage, reason: str) -> None:
        self._warning = f"a command from {message.uplink} was discarded: {reason}"
        if self._now_ns() >= self._warning_until_ns:
            self._warning_until_ns = self._now_ns() + _WARNING_NS
            facts = {"uplink": message.uplink, "topic": message.topic, "reason": reason}
            _log.warning("command message discarded", extra=facts)

    def warnings(self) -> Iterator[str]:
        """Yield a warning if a message was discarded recently."""
        if self._now_ns() < self._warning_until_ns:
            yield self._warning

    def level(self) -> QueueLevel:
        """Return the number of held messages."""
        return HELD.at(len(self._held), HELD_MAX, self._dropped)
