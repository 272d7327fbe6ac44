"""The law that only requested values reach a device, judged by the simulator's whole state."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Any, Final

from driver_conformance.adapter import FLOW, LEVEL, Adapter
from driver_conformance.expectations import INITIAL_VALUES
from driver_conformance.output_model import OutputModel
from driver_conformance.site import DEVICE, Site, running_site
from gateway.core.command import CommandResult, Outcome, RejectionCause
from gateway.core.point import Value

STEPS: Final = 60
SETTLE_S: Final = 6.0  # for a pulse or `for:` to end, and for the gateway to read a local change
_TRANSIT_S: Final = 0.1  # time allowed for a request to reach the simulator


async def requested_outputs(adapter: Adapter, seed: int = 0) -> None:
    """Check that no sequence of commands, inhibits, restarts and reloads changes an output unasked."""
    async with AsyncExitStack() as stack:
        sequence = _Sequence(adapter, stack, random.Random(seed))  # noqa: S311 - it must be reproducible
        try:
            await sequence.run()
        except AssertionError as error:
            raise AssertionError(
                "\n  ".join([f"{error}. The steps of seed {seed}:", *sequence.log])
            ) from None


class _Sequence:
    """Random steps against one device, each followed by a check of the device's states."""

    _site: Site

    def __init__(self, adapter: Adapter, stack: AsyncExitStack, choices: random.Random) -> None:
        self._adapter: Final = adapter
        self._stack: Final = stack
        self._random: Final = choices
        self._tags: Final = adapter.output_tags()
        self._model: Final = OutputModel(self._tags, adapter.device_state())
        self.log: Final[list[str]] = []

    async def run(self) -> None:
        weights = {
            self._command: 8,
            self._command_several: 4,
            self._inhibit: 3,
            self._release: 3,
            self._restart: 1.5,
            self._reload: 1.5,
            self._change_locally: 1,
            self._wait: 1,
        }
        await self._start()
        await self._command_all_tags()
        for step in self._random.choices(list(weights), list(weights.values()), k=STEPS):
            await step()
            await self._check()
        await self._wait()
        self._model.require_pulses_ended()
        while self._model.inhibited:
            await self._release()
        if self._model.removed:
            await self._reload()
        await self._command_all_tags()
        await self._command_recipes()
        await self._stack.aclose()
        await self._check()

    async def _check(self) -> None:
        await asyncio.sleep(_TRANSIT_S)
        self._check_states(())

    def _check_states(self, requested: Sequence[tuple[str, Value]]) -> None:
        """Check the states that the device has had since the last call."""
        self._adapter.record_state()
        self._model.check(self._adapter.recorded_states, requested)
        self._adapter.recorded_states.clear()

    def _configured_tags(self) -> dict[str, Any]:
        inputs = self._adapter.device()["tags"]
        outputs = {name: self._tags[name].keys for name in self._model.configured}
        return {LEVEL: inputs[LEVEL], FLOW: inputs[FLOW], **outputs}

    async def _start(self) -> None:
        def edit(configuration: dict[str, Any]) -> None:
            configuration["devices"][DEVICE]["tags"] = self._configured_tags()
            del configuration["links"]["server"], configuration["expose"]

        site = self._site = await self._stack.enter_async_context(running_site(self._adapter, edit))
        await site.wait_until(
            lambda: site.at_broker(LEVEL) == (True, INITIAL_VALUES[LEVEL]),
            self._adapter.recovers_within_s,
            f"{LEVEL} is not good",
        )

    async def _restart(self) -> None:
        self.log.append("restart")
        await self._stack.aclose()
        self._model.known.clear()
        await self._start()

    async def _reload(self) -> None:
        """Remove one tag, or add the removed one again."""
        model = self._model
        model.remove(None if model.removed else self._random.choice(model.configured))
        self.log.append(f"reload without {model.removed}" if model.removed else "reload with all tags")
        await self._site.reload(self._configured_tags())
        await asyncio.sleep(SETTLE_S)

    async def _inhibit(self) -> None:
        if free := [name for name in self._model.configured if name not in self._model.inhibited]:
            name = self._random.choice(free)
            self.log.append(f"inhibit {name}")
            await self._site.override("inhibit", name)
            await self._check()
            self._model.inhibited.append(name)

    async def _release(self) -> None:
        if self._model.inhibited:
            if self._model.has_inherited_inhibit(self._model.inhibited[0]):
                await self._reload()  # otherwise one release would end both inhibits
                await self._check()
            name = self._model.inhibited.pop(0)
            self.log.append(f"release {name}")
            await self._site.override("release", name)

    async def _wait(self) -> None:
        self.log.append("wait")
        await asyncio.sleep(SETTLE_S)
        await self._check()

    async def _change_locally(self) -> None:
        if names := [name for name, tag in self._tags.items() if tag.is_set_locally]:
            await self._wait()
            name = self._random.choice(names)
            value = self._random.randint(1, 30)
            self.log.append(f"set {name} to {value} at the device")
            self._adapter.set_value(name, value)
            self._model.state = self._adapter.device_state()
            await self._wait()

    def _choose(self, count: int) -> list[tuple[str, Value]]:
        names = self._random.choices(self._model.configured, k=count)
        return [(name, self._random.choice(self._tags[name].values)) for name in names]

    async def _command(self) -> None:
        await self._execute(self._choose(1))

    async def _command_several(self) -> None:
        await self._execute(self._choose(self._random.randint(2, 3)))

    async def _command_recipes(self) -> None:
        """Change all simple outputs with each command, in several orders. Numbers can share a request."""
        names = [name for name, tag in self._tags.items() if tag.parts is None]
        for order in (names, names[::-1], self._random.sample(names, len(names))):
            if any(tag.end_value is not None for tag in self._tags.values()):
                await self._wait()
            await self._execute([(name, self._model.other_value(name)) for name in order])

    async def _command_all_tags(self) -> None:
        """Give every output a value, so that a driver cannot pass by rejecting everything."""
        result = await self._execute([(name, tag.values[0]) for name, tag in self._tags.items()])
        if not result.outcome.is_confirmed:
            raise AssertionError(
                "found a failure, expected a command with a valid value for each tag to work"
            )

    async def _execute(self, values: Sequence[tuple[str, Value]]) -> CommandResult:
        must_work = self._model.must_accept(values)
        result = await self._site.command_values(values)
        text = ", ".join(f"{name} = {value!r}" for name, value in values)
        self.log.append(f"command {text}: {result.outcome.value} {result.reason}".rstrip())
        results = [part.result for part in result.parts] or [result]
        unsent = {Outcome.REJECTED, Outcome.EXPIRED}
        await asyncio.sleep(_TRANSIT_S)
        self._model.require_order(self._adapter.recorded_states, values)
        self._check_states(
            [value for value, part in zip(values, results, strict=True) if part.outcome not in unsent]
        )
        if result.outcome.is_confirmed:
            self._model.require_written(values)
        elif must_work and all(part.cause is not RejectionCause.OFFLINE for part in results):
            raise AssertionError(
                "found a failure, expected a valid command for outputs without an inhibit to work"
            )
        return result
