"""Explains values using the state of the running gateway."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.api.ports import Configuration, Devices, Ports
from gateway.api.rejected import RejectedMessageSource
from gateway.core.contracts.explain_steps import StepDetails
from gateway.core.driver import LinkDriver
from gateway.core.formatting import duration
from gateway.core.point import Layout
from gateway.core.quality import GOOD
from gateway.core.snapshot import LatestReading
from gateway.features.explain.payloads import ExplainRequest, Explanation, Message
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import PointReportState
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import rule_subscription
from gateway.pipeline.status.status import Status
from gateway.pipeline.translate.commands.command import ParsedCommand
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

ISSUER: Final = "explain"
_IN_TRANSIT_S: Final = 2.0  # a younger backlog of a connected uplink is on its way


class ExplainService:
    """Implements `LivePorts`. It only reads memory: it sends no request to a device and writes nothing."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._hub: Final = ports.host(Hub)
        self._commands: Final = ports.host(CommandDispatcher)
        self._overrides: Final = ports.host(ManualOverrides)
        self._driver_of: Final = ports.host(Devices).driver_of
        self._clock: Final = ports.clock

    def explain(self, request: ExplainRequest) -> Explanation:
        """Return an explanation like `ValueTracer.explain`, using the running configuration."""
        from gateway.features.explain.guide import ValueTracer

        compiled = self._ports.host(Configuration).compiled()
        guide = ValueTracer(
            compiled,
            clock=self._clock,
            routes=RuleCompiler(compiled.site).routes,
            rejection_reason=self._rejection_reason,
            command_topics=self._commands.topics_of,
            live=self,
        )
        explanation = guide.explain(request)
        if explanation.way == "write" or explanation.source == "given":
            return explanation
        steps = explanation.steps
        for service in self._ports.services(StepDetails):
            steps = tuple([service.add_details(explanation.tag, step) for step in steps])
        return msgspec.structs.replace(explanation, steps=steps, messages=self._with_rejections(explanation))

    def _with_rejections(self, explanation: Explanation) -> tuple[Message, ...]:
        """Return the messages, with the receiver's reason in place of "sent" if it rejects their topic."""
        rejected = {
            (
                topic.uplink,
                topic.topic,
            ): f"rejected since {topic.since[:10]} {topic.since[11:19]} UTC: {topic.reason}"
            for uplinks in self._ports.services(RejectedMessageSource)
            for topic in uplinks.rejected_message_handler().topics().topics
            if not topic.is_resending
        }
        return tuple(
            msgspec.structs.replace(
                message, report=rejected.get((message.uplink, message.topic), message.report)
            )
            for message in explanation.messages
        )

    def example_for(self, uplink: str) -> Explanation | None:
        """Explain a tag that an uplink sends, preferably a good one. Return None if it sends none."""
        compiled = self._ports.host(Configuration).compiled()
        layouts = IndexedLayouts(compiled.layouts)
        tags = [
            (layout.device, layout.declared_points[columns[0]].tag)
            for rule in compiled.site.publish
            if rule.uplink == uplink
            for layout, columns in rule_subscription(rule).select(layouts)
            if columns and layout.device in compiled.site.devices
        ]
        if not tags:
            return None
        good = (tag for tag in tags if (reading := self.reading(*tag)) and reading.quality == GOOD)
        return self.explain(ExplainRequest(tag="/".join(next(good, tags[0]))))

    def _rejection_reason(self, command: ParsedCommand) -> str:
        return self._commands.rejection_reason(command, issuer=ISSUER)

    def reading(self, device: str, tag: str) -> LatestReading | None:
        """Return a tag's current reading. See `LivePorts.reading`."""
        return self._hub.image.find(device, tag)

    def driver(self, device: str) -> LinkDriver | None:
        """Return the driver of the device's link. See `LivePorts.driver`."""
        return self._driver_of(device)

    def interventions(self, point: str) -> tuple[Intervention, ...]:
        """Return a point's manual interventions. See `LivePorts.interventions`."""
        return self._overrides.for_tag(point)

    def standing(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """Return a point's report state. See `LivePorts.standing`."""
        return self._hub.report_state(self._ports.host(Deliveries).stream_of(stream), layout, column)

    def delay(self, uplink: str, reported_ns: int | None) -> str:
        """Return why a report has not been delivered. See `LivePorts.delay`."""
        status = next(
            (item for item in self._ports.host(Status).status().uplinks if item.name == uplink), None
        )
        if status is None:
            return f"waiting, because {uplink} is not running"
        waited_s, is_up = status.backlog_age_s or 0.0, status.state == "up"
        if not status.backlog or (is_up and waited_s < _IN_TRANSIT_S):
            return ""
        cause = f"{uplink} is {duration(waited_s)} behind" if is_up else f"{uplink} is not connected"
        cause += f": {status.reason}" if status.reason else ""
        age_s = None if reported_ns is None else (self._clock.monotonic_ns() - reported_ns) / 1e9
        if status.acknowledged_total == status.own_acknowledged_total or (
            age_s is not None and age_s <= waited_s
        ):
            return f"waiting, because {cause}"
        return f"waiting, unless it was stored more than {duration(waited_s)} ago, because {cause}"
