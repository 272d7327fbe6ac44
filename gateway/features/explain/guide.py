"""Traces a value through the driver, expressions, labels, quality, report rules, topics and payloads.

Every result comes from the production code; this module only records the output of each step.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, Protocol

import msgspec

from gateway.config.parsing.scalars import choice
from gateway.config.site import PublishRule, TagSpec
from gateway.config.tags.virtual import SuppliedTag, VirtualTag
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.contracts.explain_steps import Explainer, Step
from gateway.core.driver import LinkDriver
from gateway.core.formatting import exact
from gateway.core.point import Layout, Value
from gateway.core.quality import GOOD, Quality, describe, is_bad
from gateway.core.snapshot import LatestReading
from gateway.features.explain.conversion_steps import conversion_steps, with_conversion
from gateway.features.explain.downstream import downstream_steps
from gateway.features.explain.payloads import ExplainRequest, Explanation, Message
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.commands.rules import command_spec
from gateway.pipeline.flow.reporting.deadbands import deadband_of
from gateway.pipeline.flow.reporting.report import PointReportState
from gateway.pipeline.flow.times import unsynchronised
from gateway.pipeline.flow.uplink import CustomMessages, Routes
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.descriptions import describe_reporting, describe_write_limits, display_value
from gateway.pipeline.plan.plugins import driver_plugin
from gateway.pipeline.plan.subscriptions import rule_subscription, stream_name, to_report_policy
from gateway.pipeline.translate.command_value import value_from_text
from gateway.pipeline.translate.commands.command import ParsedCommand
from gateway.pipeline.translate.match import Match, select
from gateway.pipeline.translate.payload import label_of, sanitise


class LivePorts(Protocol):
    """Access to the state that only a running gateway has."""

    def reading(self, device: str, tag: str) -> LatestReading | None:
        """Return a tag's current reading, or None."""
        ...

    def driver(self, device: str) -> LinkDriver | None:
        """Return the driver of the device's link, or None if it is not running."""
        ...

    def interventions(self, point: str) -> Sequence[Intervention]:
        """Return the manual interventions that apply to a point."""
        ...

    def standing(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """Return the report state of a point in a stream: what was last sent."""
        ...

    def delay(self, uplink: str, reported_ns: int | None) -> str:
        """Return why a report has not been delivered, or an empty string. Its time is monotonic."""
        ...


class ConfiguredTag(msgspec.Struct, frozen=True):
    """A tag's configuration and its position in a layout."""

    spec: TagSpec
    layout: Layout
    column: int
    driver: str  # the driver's kind; empty for a virtual tag

    @property
    def device(self) -> str:
        return self.layout.device


def explainer_of(kind: str) -> Explainer | None:
    """Return the driver's module that explains its read and write steps, or None if it has none."""
    return driver_plugin(kind).explain()


class ValueTracer:
    """Builds explanations for the tags of one configuration.

    `live` is set if a gateway is running with it.
    """

    def __init__(
        self,
        compiled: CompiledSite,
        *,
        clock: Clock,
        routes: Routes,
        rejection_reason: Callable[[ParsedCommand], str],
        command_topics: Callable[[str], Iterable[str]],
        live: LivePorts | None = None,
    ) -> None:
        """`rejection_reason` returns why a command would be rejected.

        `command_topics` returns a tag's command topics.
        """
        self._compiled: Final = compiled
        self._clock: Final = clock
        self._routes: Final = routes
        self._rejection_reason: Final = rejection_reason
        self._command_topics: Final = command_topics
        self._live: Final = live

    def explain(self, request: ExplainRequest) -> Explanation:
        """Return the explanation for a request. Raises `ValueError` with a user-facing message."""
        configured = self._find(request.tag)
        if request.write is not None:
            return self._explain_write(configured, request.write)
        if request.raw is None and request.value is None:
            return self._explain_live(configured)
        return self._explain_given(configured, request)

    def _find(self, name: str) -> ConfiguredTag:
        device, _, tag = name.partition("/")
        site = self._compiled.site
        spec = site.devices.get(device)
        if spec is None:
            raise ValueError(f"found no device {device!r}, expected {choice(device, site.devices)}")
        if tag not in spec.tags:
            raise ValueError(f"found no tag {name!r}, expected one of {device}: {choice(tag, spec.tags)}")
        tag_spec = spec.tags[tag]
        layout = next(
            layout for layout in self._compiled.layouts if layout.device == device and tag in layout.index
        )
        driver = "" if isinstance(tag_spec.model, VirtualTag) else spec.driver
        return ConfiguredTag(tag_spec, layout, layout.index[tag], driver)

    # From the device to the messages

    def _explain_live(self, configured: ConfiguredTag) -> Explanation:
        if self._live is None:
            raise ValueError(
                "found no value to trace, expected --raw, --value or --write, or a running gateway"
            )
        reading = self._live.reading(configured.device, configured.spec.name)
        if reading is None:
            raise ValueError(
                f"found no value of {configured.spec.point.name}, expected it in the running gateway"
            )
        overrides = [
            intervention
            for intervention in self._live.interventions(configured.spec.point.name)
            if intervention.overrides_value
        ]
        result = None if overrides else reading.value  # an override hides the value derived from the device
        if configured.driver:
            steps = [*self._live_read_steps(configured, reading), *self._expression(configured, result)]
        elif isinstance(model := configured.spec.model, SuppliedTag):
            steps = [Step(name="source", how=model.origin, value=display_value(result))]
        else:
            steps = list(self._calculation_steps(configured, self._live, result))
        steps += [
            Step(
                name=intervention.kind.value,
                how=intervention.describe(),
                value=display_value(intervention.value),
            )
            for intervention in overrides
        ]
        explanation = self._forward(configured, steps, reading)
        if not reading.received_ns:
            return explanation
        age_s = (self._clock.monotonic_ns() - reading.monotonic_ns) / 1e9
        return msgspec.structs.replace(explanation, age_s=round(age_s, 3))

    def _live_read_steps(self, configured: ConfiguredTag, reading: LatestReading) -> list[Step]:
        assert self._live is not None
        explainer, driver = explainer_of(configured.driver), self._live.driver(configured.device)
        conversion = configured.spec.model.raw_conversion()
        if explainer is None:
            description = f"the {configured.driver} driver does not explain its steps"
            return [Step(name="device", how=description), *conversion_steps(conversion, None)]
        parts = self._parts(configured)
        data = (
            None if driver is None else explainer.held(parts, driver, configured.device, configured.spec.name)
        )
        if data is None:
            # The raw bytes of unsolicited reports are not kept.
            has_value = not is_bad(reading.quality)
            description = "as reported by the device" if has_value else "the last read failed"
            return [Step(name="device", how=description), *conversion_steps(conversion, None)]
        read = explainer.read_steps(parts, configured.device, configured.spec.name, data)
        steps, value, _ = with_conversion(read, conversion)
        if getattr(explainer, "IS_SAMPLED", False) and self._has_newer_value(configured, value, reading):
            remark = "older than the message above"
            steps.append(Step(name="last scan", how=remark, value=display_value(reading.value)))
        return steps

    def _has_newer_value(self, configured: ConfiguredTag, value: Value, reading: LatestReading) -> bool:
        """Return whether the device has sent a different value since the reading, as far as can be
        determined.
        """
        assert self._live is not None
        name = configured.spec.point.name
        is_as_read = name not in self._compiled.expressions.tags and not self._live.interventions(name)
        return is_as_read and not is_bad(reading.quality) and value != reading.value

    def _calculation_steps(self, configured: ConfiguredTag, live: LivePorts, result: Value) -> Iterator[Step]:
        for virtual in self._compiled.virtual.points:
            if virtual.shown.point.name == configured.spec.point.name:
                for needed in virtual.inputs:
                    device, _, tag = needed.tag.partition("/")
                    reading = live.reading(device, tag)
                    value = None if reading is None else display_value(reading.value)
                    yield Step(name="tag", how=needed.tag, value=value)
                if virtual.detector is not None:
                    # imported only for sites with detectors
                    from gateway.pipeline.flow.calculated.detection import describe_learning

                    if description := describe_learning(virtual.detector):
                        yield Step(name="learns", how=description)
        yield from self._window_steps(configured, live)
        yield Step(name="expression", how=str(configured.spec.model.expr), value=display_value(result))

    def _window_steps(self, configured: ConfiguredTag, live: LivePorts) -> Iterator[Step]:
        windows = self._compiled.windows
        for group in () if windows is None else windows.groups:
            if group.layout.device == configured.spec.point.device:
                column = group.layout.index.get(configured.spec.name)
                if column is not None:
                    window_tag = group.tags[column]
                    source = group.sources[window_tag.source].points[window_tag.column]
                    reading = live.reading(source.device, source.tag)
                    now = None if reading is None else display_value(reading.value)
                    yield Step(name="now", how=window_tag.inside, value=now)
                    yield Step(name="time", how=group.description)

    def _expression(self, configured: ConfiguredTag, value: Value) -> list[Step]:
        expression = self._compiled.expressions.tags.get(configured.spec.point.name)
        if expression is None:
            return []
        return [Step(name="expression", how=expression.expression.source, value=display_value(value))]

    def _explain_given(self, configured: ConfiguredTag, request: ExplainRequest) -> Explanation:
        name = configured.spec.point.name
        if isinstance(model := configured.spec.model, SuppliedTag):
            raise ValueError(
                f"found a value for {name}, which is {model.origin}: expected no value, to see it live"
            )
        if not configured.driver:
            raise ValueError(
                f"found a value for {name}, which is calculated: expected no value, to see it live"
            )
        steps: list[Step] = []
        value, quality = None, GOOD
        expression = self._compiled.expressions.tags.get(name)
        if request.raw is not None:
            explainer = explainer_of(configured.driver)
            if explainer is None:
                raise ValueError(
                    f"found raw bytes for {configured.driver}, which does not explain its steps: "
                    "expected a value"
                )
            data = parse_hex(request.raw)
            read = explainer.read_steps(
                self._parts(configured), configured.device, configured.spec.name, data
            )
            steps, value, quality = with_conversion(read, configured.spec.model.raw_conversion())
        elif request.value is not None:
            point = configured.spec.point
            if expression is not None:
                point = msgspec.structs.replace(point, type=expression.given, labels=())
            value = value_from_text(point, request.value.encode())
            steps = [Step(name="driver", how="given", value=display_value(value))]
        if expression is not None:
            if expression.has_memory:
                problem = f"found {expression.expression.source!r}, which depends on earlier values"
                raise ValueError(
                    f"{problem}, expected no value, to see it live; or a test case with several readings"
                )
            if value is not None:
                value, quality = expression.result(value, quality)
            steps += self._expression(configured, value)
        now_ns = self._clock.wall_ns()
        reading = LatestReading(
            point=configured.spec.point,
            value=value,
            quality=quality,
            received_ns=now_ns,
            monotonic_ns=self._clock.monotonic_ns(),
            source_time_ns=None,
            scan=configured.layout.scan,
            change=0,
        )
        return self._forward(configured, steps, reading, is_given=True)

    def _forward(
        self, configured: ConfiguredTag, steps: list[Step], reading: LatestReading, *, is_given: bool = False
    ) -> Explanation:
        point = configured.spec.point
        device = self._compiled.site.devices[configured.device]
        if point.tag in device.found:
            steps.insert(
                0, Step(name="tag", how=f"discovered on the device, as recorded in {device.found_in}")
            )
        value, quality = sanitise(reading.value, reading.quality)
        text = label_of(point, value)
        if point.labels or point.flags:
            steps.append(Step(name="text", how="enum" if point.labels else "flags", value=text))
        steps.append(Step(name="quality", how=_quality_basis(configured, quality), value=describe(quality)))
        steps.extend(downstream_steps(self._compiled, point, reading.value, quality))
        return Explanation(
            tag=point.name,
            way="read",
            source="given" if is_given else "live",
            value=display_value(value),
            text=text,
            unit=point.unit,
            description=point.description,
            quality=describe(quality),
            steps=tuple(steps),
            messages=tuple(self._messages(configured, reading, is_given=is_given)),
        )

    def _messages(
        self, configured: ConfiguredTag, reading: LatestReading, *, is_given: bool
    ) -> Iterator[Message]:
        batch = Batch(
            layout=configured.layout,
            columns=(configured.column,),
            values=(reading.value,),
            quality=reading.quality,
            received_ns=reading.received_ns or self._clock.wall_ns(),
            source_time_ns=reading.source_time_ns,
        )
        marks_time = self._compiled.site.journal.unsynchronised == "mark"
        if marks_time and not is_given and not self._clock.is_synchronised():
            unsynchronised.mark(batch)
        for rule in self._compiled.site.publish:
            report = self._report(configured, rule, reading, is_given=is_given)
            uplink, spec = self._compiled.uplinks[rule.uplink], self._compiled.site.uplinks[rule.uplink]
            is_batched = spec.model.batch_interval_s is not None
            if isinstance(uplink, CustomMessages) and _rule_includes(rule, configured):
                value, quality = sanitise(reading.value, reading.quality)
                value_text = "null" if value is None else str(display_value(value))
                name = rule.model.metric_name(configured.spec.name)
                address, text = uplink.describe_message(configured.device, name, value_text, quality)
                yield Message(
                    uplink=rule.uplink,
                    topic=rule.model.table or address,
                    payload=text,
                    format=spec.kind,
                    is_batched=is_batched,
                    report=report,
                )
            for route in self._routes(stream_name(rule), configured.layout):
                for topic, payload in route.messages(batch):
                    yield Message(
                        uplink=rule.uplink,
                        topic=topic.decode(),
                        payload=_text(payload),
                        format=rule.model.format,
                        qos=route.qos,
                        is_batched=is_batched,
                        retain=route.retain,
                        report=report,
                    )

    def _report(
        self, configured: ConfiguredTag, rule: PublishRule, reading: LatestReading, *, is_given: bool
    ) -> str:
        if isinstance(configured.spec.model, SuppliedTag):
            return f"each time, together with the other tags of {configured.device}"
        report_state, delay = None, ""
        if self._live is not None and not is_given:
            report_state = self._live.standing(stream_name(rule), configured.layout, configured.column)
            delay = "" if report_state is None else self._live.delay(rule.uplink, report_state.sent_ns)
        return describe_reporting(
            to_report_policy(rule.model.report),
            deadband_of(configured.layout, configured.column),
            configured.spec.point.unit,
            standing=report_state,
            value=reading.value,
            quality=reading.quality,
            now_ns=self._clock.monotonic_ns(),
            delay=delay,
        )

    # From a command to the device

    def _explain_write(self, configured: ConfiguredTag, requested: str) -> Explanation:
        point = configured.spec.point
        value = value_from_text(point, requested.encode(), configured.spec.model.traits().command_kind)
        command = ParsedCommand(
            device=configured.device,
            tag=configured.spec.name,
            value=value,
            id=None,
            issued_ns=None,
            ttl_ns=None,
            reply_topic=None,
        )
        text = label_of(point, value)
        steps = (
            [Step(name="text", how=f"enum: {text}", value=display_value(value))] if text is not None else []
        )
        rejection = self._rejection_reason(command)
        if not rejection:
            steps.append(Step(name="checks", how=describe_write_limits(configured.spec), value="passed"))
            try:
                steps += self._write_steps(configured, value)
            except (ArithmeticError, ValueError) as error:
                rejection = str(error)
        return Explanation(
            tag=point.name,
            way="write",
            source="given",
            value=display_value(value),
            text=text,
            unit=point.unit,
            description=point.description,
            steps=tuple(steps),
            topics=(*self._command_topics(point.name), *self._uplink_topics(configured)),
            refused=rejection,
        )

    def _uplink_topics(self, configured: ConfiguredTag) -> Iterator[str]:
        """Yield a tag's command topics on uplinks that define their own topics."""
        for rule in self._compiled.site.commands:
            uplink = self._compiled.uplinks[rule.uplink]
            spec = command_spec(rule)
            columns = select(configured.layout, Match(spec.match, spec.where))
            if isinstance(uplink, CustomMessages) and (columns is None or configured.column in columns):
                yield uplink.command_topic(configured.device)

    def _write_steps(self, configured: ConfiguredTag, value: Value) -> Sequence[Step]:
        name, steps = configured.spec.point.name, list[Step]()
        write, expression = self._compiled.expressions.writes.get(name), configured.spec.model.write
        if write is not None:
            value = write(value)
            write_expression = None if expression is None else expression.expr
            forward = self._compiled.expressions.tags[name].expression.source
            steps.append(
                Step(
                    name="expression",
                    how=write_expression or f"{forward}, inverted",
                    value=display_value(value),
                )
            )
        value = self._compiled.expressions.unscaled(name, value)
        steps += conversion_steps(configured.spec.model.raw_conversion(), value, ", inverted")
        explainer = explainer_of(configured.driver)
        if explainer is None:
            return [
                *steps,
                Step(name="device", how=f"the {configured.driver} driver does not explain its steps"),
            ]
        parts, data = self._parts(configured), None
        driver = None if self._live is None else self._live.driver(configured.device)
        if driver is not None:
            data = explainer.held(parts, driver, configured.device, configured.spec.name)
        return [*steps, *explainer.write_steps(parts, configured.device, configured.spec.name, value, data)]

    def _parts(self, configured: ConfiguredTag) -> Any:
        return self._compiled.link_of(configured.device)


def parse_hex(text: str) -> bytes:
    """Parse hexadecimal bytes such as `0x42 0x94`, `42 94` or `4294`.

    Raises `ValueError` with a user-facing message.
    """
    digits = "".join(token.removeprefix("0x") for token in text.lower().replace(",", " ").split())
    try:
        return bytes.fromhex(digits)
    except ValueError:
        raise ValueError(f"found {text!r}, expected bytes in hexadecimal, such as '0x42 0x94'") from None


def _quality_basis(configured: ConfiguredTag, quality: Quality) -> str:
    low, high = configured.spec.point.low, configured.spec.point.high
    if low is not None and high is not None:
        return f"range {exact(low)} to {exact(high)}"
    return "" if quality == GOOD else "as read from the device"


def _rule_includes(rule: PublishRule, configured: ConfiguredTag) -> bool:
    return configured.column in rule_subscription(rule).columns(configured.layout)


def _text(payload: bytes) -> str:
    """Return a payload as text if it is printable, otherwise in hexadecimal."""
    try:
        text = payload.decode()
    except UnicodeDecodeError:
        return payload.hex(" ").upper()
    return text if text.replace("\n", "").isprintable() else payload.hex(" ").upper()
