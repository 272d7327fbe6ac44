"""What the running gateway knows of a value's way."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from gateway.api.ports import Configuration, Devices, Ports
from gateway.core.driver import LinkDriver
from gateway.core.point import Layout
from gateway.core.way import Step
from gateway.features.explain.onward import SHADOW
from gateway.features.explain.payloads import Explanation, Question
from gateway.features.shadows.api import ShadowList, text_of
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.image import Reading
from gateway.pipeline.flow.report import PointReportState
from gateway.pipeline.translate.command import ParsedCommand

ISSUER: Final = "explain"


class ExplainService:
    """Implements `LivePorts`. Reads memory, asks no device and writes nothing."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._hub: Final = ports.host(Hub)
        self._commands: Final = ports.host(CommandDispatcher)
        self._overrides: Final = ports.host(ManualOverrides)
        self._driver_of: Final = ports.host(Devices).driver_of
        self._clock: Final = ports.clock

    def explain(self, question: Question) -> Explanation:
        """As `Guide.explain`, with the configuration that runs now."""
        from gateway.features.explain.guide import Guide

        guide = Guide(
            self._ports.host(Configuration).compiled(),
            clock=self._clock,
            routes=self._ports.host(Deliveries).routes,
            objection=self._objection,
            command_topics=self._commands.topics_of,
            live=self,
        )
        found = guide.explain(question)
        if found.way == "write" or found.source == "given":
            return found
        return msgspec.structs.replace(
            found, steps=tuple(map(partial(self._with_desired, found.tag), found.steps))
        )

    def _with_desired(self, tag: str, step: Step) -> Step:
        """A shadow with what is wanted, and why the device does not show it."""
        known = self._ports.service(ShadowList) if step.name == SHADOW else None
        if known is None:
            return step
        view = next(iter(known.views([tag])), None)
        if view is None or (view.desired is None and not view.delta):
            return step
        wanted = " or ".join([text_of(one) for one in view.choices or (view.desired,)])
        return msgspec.structs.replace(
            step, how=f"{step.how}: {wanted} is wanted{f', {view.delta}' if view.delta else ''}"
        )

    def _objection(self, said: ParsedCommand) -> str:
        return self._commands.objection(said, issuer=ISSUER)

    def reading(self, device: str, tag: str) -> Reading | None:
        """As `LivePorts.reading`."""
        return self._hub.image.find(device, tag)

    def driver(self, device: str) -> LinkDriver | None:
        """As `LivePorts.driver`."""
        return self._driver_of(device)

    def interventions(self, point: str) -> tuple[Intervention, ...]:
        """As `LivePorts.interventions`."""
        return self._overrides.of(point)

    def standing(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """As `LivePorts.standing`."""
        return self._hub.standing(stream, layout, column)
