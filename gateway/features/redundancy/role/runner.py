"""Runs the role: keeps the lease, exchanges heartbeats, calls the parts and sets the gate."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.waiting import wait_or_set
from gateway.cluster.embedded.shared_store import TIMEOUT_S, SharedStore, StoreUnavailableError
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError
from gateway.core.formatting import first_few
from gateway.core.pair.duty import Duty, OutputGate
from gateway.features.redundancy.cadence import until_tick
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.partner import HEARTBEAT, Partner
from gateway.features.redundancy.ports import PairPart
from gateway.features.redundancy.role.fitness import Comparison, Fitness, describe
from gateway.features.redundancy.role.lease import ROLE_KEY, RoleLease
from gateway.features.redundancy.role.state import Heartbeat, Phase, RoleState

_log = logging.getLogger("gateway.redundancy")

RENEWALS_PER_LEASE: Final = 5
SAMPLE_S: Final = 2.0  # interval between comparisons of the gateways' faults
PREPARE_S: Final = 10.0
DRAIN_S: Final = 10.0
CLOSE_S: Final = 3.0
STOP_STEP_S: Final = 1.0  # replaces the timeout of each step when the gateway stops
_FITNESS, _RENEWED = "role/fitness", "role/renewed"


class RoleRunner:
    """The only writer of the gate. Implements `PairRole`."""

    def __init__(
        self,
        spec: PairSpec,
        *,
        gate: OutputGate,
        store: SharedStore,
        partner: Partner,
        clock: Clock,
        sample: Callable[[], Fitness],
    ) -> None:
        self._spec: Final = spec
        self._gate: Final = gate
        self._store: Final = store
        self._partner: Final = partner
        self._now_ns: Final = clock.monotonic_ns
        self._sample: Final = sample
        self._interval_s: Final = spec.lease_ns / NS_PER_S / RENEWALS_PER_LEASE
        self.state: Final = RoleState(spec)
        self.lease: Final = RoleLease(
            spec, self.state, store, clock, self.publish, gate.partner_writes.expect
        )
        self.comparison: Final = Comparison(spec.switch_after_ns)
        self.parts: Sequence[PairPart] = ()
        self.failure = ""  # why the last attempt to become active failed
        self.handover_reason = ""  # why this gateway gave the role up, until it is active again
        self.changed_ns = self._now_ns()  # when the duty last changed
        self._announced = self.state.heartbeat(self.changed_ns)
        self._changed: Final = asyncio.Event()
        self._step_due: Final = asyncio.Event()
        self._expiry: Final = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=clock, fire=lambda _now_ns: self.publish()
        )
        partner.on_contact = self._on_contact
        partner.subscribe(HEARTBEAT, self._on_heartbeat)
        partner.subscribe(_FITNESS, self._on_fitness)
        partner.subscribe(_RENEWED, lambda _body: self._step_due.set())

    def tasks(self) -> Mapping[str, Callable[[], Awaitable[None]]]:
        """Return the tasks that must run, by name."""
        if self._spec.is_voter:
            return {"lease": self._keep_lease}
        return {
            "lease": self._keep_lease,
            "holder": self._watch_holder,
            "heartbeat": self._send_heartbeats,
            "faults": self._compare_faults,
            "role": self._change_phases,
        }

    @property
    def holder(self) -> int | None:
        """As `PairRole.holder`."""
        return self.lease.holder

    @property
    def has_majority(self) -> bool:
        """As `PairRole.has_majority`."""
        return self.state.has_majority

    @property
    def has_partner(self) -> bool:
        """As `PairRole.has_partner`."""
        return self.state.has_contact(self._now_ns())

    @property
    def is_partner_ready(self) -> bool:
        """As `PairRole.is_partner_ready`."""
        return self.state.is_partner_ready(self._now_ns())

    @property
    def is_forced(self) -> bool:
        """As `PairRole.is_forced`."""
        return self.state.is_forced

    @property
    def is_draining(self) -> bool:
        """As `PairRole.is_draining`."""
        return self.state.phase in {Phase.DRAINING, Phase.CLOSING}

    async def commit(
        self, changes: Sequence[Put | Delete], checks: Sequence[Check] = (), *, timeout_s: float = TIMEOUT_S
    ) -> int | None:
        """As `PairRole.commit`."""
        return await self.lease.commit(changes, checks, timeout_s)

    def report_takeover(self) -> None:
        """As `PairRole.report_takeover`."""
        if self._gate.duty is Duty.ISOLATED_LAST_ACTIVE:
            self.state.on_takeover()
            self.publish()

    def publish(self) -> None:
        """Pass a change of the state on to the gate, the partner and the waiting tasks."""
        now_ns = self._now_ns()
        previous, current = self._announced, self.state.heartbeat(now_ns)
        self._announced = current
        self._expiry.set(self.state.until_ns if current.duty is Duty.ACTIVE else None)
        self._changed.set()
        self._gate.set_duty(current.duty, until_ns=self.state.until_ns)
        if current.duty is not previous.duty:
            self.changed_ns = now_ns
            _log.info("role changed", extra={"role": current.duty.value, "previous": previous.duty.value})
        if current != previous and not self._spec.is_voter:
            self._partner.notify(HEARTBEAT, msgspec.msgpack.encode(self._announced))

    async def wait_for(self, condition: Callable[[], bool], timeout_s: float | None = None) -> bool:
        """Wait until a condition on the role is true, and return whether it is."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not condition():
                    self._changed.clear()
                    await self._changed.wait()
        return condition()

    def hand_over(self, reason: str) -> None:
        """Start to drain, and then release the role."""
        _log.info("handing the active role over", extra={"reason": reason})
        self.handover_reason = reason
        self.state.start_draining()
        self.publish()

    async def stop(self) -> None:
        """Release the role, so that the partner need not wait for the lease to end."""
        state = self.state
        state.is_stopping = True
        if self._gate.duty is Duty.ACTIVE:
            self.hand_over("the gateway is stopping")
            await self.wait_for(lambda: state.phase is Phase.WITHOUT_ROLE, 2 * STOP_STEP_S)
        if state.is_entitled(self._now_ns()):
            self._release()
        self.publish()
        await self.wait_for(lambda: not (state.has_majority and self.lease.is_in_store), STOP_STEP_S)

    # The store and the partner

    async def _keep_lease(self) -> None:
        while True:
            self._step_due.clear()
            await self.lease.step(advantage=self.comparison.advantage)
            wait_s = self._interval_s
            if self.lease.error:
                wait_s /= 2 if self.state.is_isolated else 8
            elif self.state.until_ns is not None:
                # The standby counts the lease from when it sees the renewal, so it should read it now.
                self._partner.notify(_RENEWED, b"")
                wait_s = until_tick(wait_s)
            elif self.has_partner or self._spec.is_voter:
                wait_s *= 1.5
            else:
                wait_s /= 4
            await wait_or_set(wait_s, self._step_due)

    async def _watch_holder(self) -> None:
        async with aclosing(self._store.watch(ROLE_KEY)) as changes:
            async for _ in changes:
                self._step_due.set()

    async def _send_heartbeats(self) -> None:
        while True:
            self.publish()
            self._partner.notify(HEARTBEAT, msgspec.msgpack.encode(self._announced))
            await asyncio.sleep(until_tick(self._interval_s))

    def _on_contact(self) -> None:
        was_forced = self.state.is_forced
        self.state.on_contact(self._now_ns())
        if was_forced:
            self.publish()

    def _on_heartbeat(self, body: bytes) -> None:
        self.state.on_heartbeat(msgspec.msgpack.decode(body, type=Heartbeat))
        if self.holder is None:
            self._step_due.set()
        self.publish()

    def _on_fitness(self, body: bytes) -> None:
        self.comparison.partner = msgspec.msgpack.decode(body, type=Fitness)

    async def _compare_faults(self) -> None:
        comparison, state = self.comparison, self.state
        while True:
            await asyncio.sleep(until_tick(SAMPLE_S))
            now_ns = self._now_ns()
            if not state.has_contact(now_ns):
                comparison.partner = None
            comparison.update(self._sample(), now_ns)
            self._partner.notify(_FITNESS, msgspec.msgpack.encode(comparison.local))
            is_serving = self._gate.duty is Duty.ACTIVE and not self.is_draining
            if faults := comparison.decide(now_ns, can_switch=is_serving and state.is_partner_ready(now_ns)):
                self.hand_over(f"it had lost: {first_few(describe(faults), 3)}")

    # The parts

    async def _change_phases(self) -> None:
        state = self.state
        while True:
            await self.wait_for(
                lambda: (
                    self.is_draining or (state.phase is Phase.PREPARING and state.is_entitled(self._now_ns()))
                )
            )
            await (self._drain() if self.is_draining else self._prepare())

    async def _prepare(self) -> None:
        attempt = self.state.attempt
        try:
            if self.is_forced:
                self._gate.partner_writes.expect()
            else:
                await self._store.sync()
        except StoreUnavailableError:  # the lease's task reports it
            await asyncio.sleep(self._interval_s / 2)
            return
        self.failure = await self._run_step("catch up", lambda part: part.before_active(), PREPARE_S)
        if not self.failure:
            self.handover_reason = ""
            self.state.on_prepared(attempt)
            self.publish()
        elif attempt == self.state.attempt:
            self._release()

    async def _drain(self) -> None:
        await self._run_step("drain", lambda part: part.drain(), DRAIN_S)
        self.state.on_drained()
        self.publish()
        if self.state.phase is Phase.CLOSING:
            failure = await self._run_step("hand over", lambda part: part.after_active(), CLOSE_S)
            self.state.is_settled = not failure
            self._release()

    def _release(self) -> None:
        self.state.release(self._now_ns())
        self._step_due.set()
        self.publish()

    async def _run_step(
        self, verb: str, step: Callable[[PairPart], Awaitable[None]], timeout_s: float
    ) -> str:
        """Run a step of all parts. Log their errors, and return them as one text."""
        timeout_s = STOP_STEP_S if self.state.is_stopping else timeout_s

        async def run(part: PairPart) -> str:
            try:
                async with asyncio.timeout(timeout_s):
                    await step(part)
            except Exception as error:  # noqa: BLE001 - a part must not leave the role half changed
                cause = f"timeout after {timeout_s:g} s" if isinstance(error, TimeoutError) else str(error)
                reason = f"{part.name} did not {verb}: {cause}"
                is_expected = isinstance(error, GatewayError | TimeoutError)
                _log.warning(
                    "a step of a role change failed", extra={"reason": reason}, exc_info=not is_expected
                )
                return reason
            return ""

        return "; ".join(filter(None, await asyncio.gather(*map(run, self.parts))))
