"""A value's whole way: what the driver tells of it, expressions, texts, quality, reports, topics, payloads.

Everything shown is made by what runs: the guide only takes down what comes out between the steps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, Protocol

import msgspec

from gateway.config.scalars import choice
from gateway.config.site import PublishRule, TagSpec
from gateway.config.virtual import VirtualTag
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.driver import LinkDriver
from gateway.core.figures import exact
from gateway.core.point import Layout, Value
from gateway.core.quality import GOOD, Quality, describe, is_bad
from gateway.core.snapshot import Reading
from gateway.core.way import Explainer, Step
from gateway.features.explain.onward import onward
from gateway.features.explain.payloads import Explanation, Message, Question
from gateway.pipeline.commands.dispatcher import command_spec
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.flow import unsynchronised
from gateway.pipeline.flow.report import PointReportState, deadband_of
from gateway.pipeline.flow.uplink import OwnMessages, Routes
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.plugins import driver_plugin
from gateway.pipeline.plan.subscriptions import kept_rule, policy_of, stream_name
from gateway.pipeline.plan.words import report_words, shown, what_may_be_written
from gateway.pipeline.translate.command import ParsedCommand
from gateway.pipeline.translate.command_value import value_from_text
from gateway.pipeline.translate.match import Match, select
from gateway.pipeline.translate.payload import honest, label_of


class LivePorts(Protocol):
    """What only a running gateway has."""

    def reading(self, device: str, tag: str) -> Reading | None:
        """The value now."""
        ...

    def driver(self, device: str) -> LinkDriver | None:
        """Of the device's link; None where it does not run."""
        ...

    def interventions(self, point: str) -> Sequence[Intervention]:
        """What people did to it."""
        ...

    def standing(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """What was sent of it last."""
        ...


class ConfiguredTag(msgspec.Struct, frozen=True):
    """One tag in the configuration."""

    spec: TagSpec
    layout: Layout
    column: int
    driver: str  # its kind; empty where no device has it

    @property
    def device(self) -> str:
        return self.layout.device


def explainer_of(kind: str) -> Explainer | None:
    """The module of a driver that tells of its part of the way, where it has one."""
    return driver_plugin(kind).explain()


class Guide:
    """For the tags of one configuration; `live` where a gateway runs with it."""

    def __init__(
        self,
        compiled: Compiled,
        *,
        clock: Clock,
        routes: Routes,
        objection: Callable[[ParsedCommand], str],
        command_topics: Callable[[str], Iterable[str]],
        live: LivePorts | None = None,
    ) -> None:
        """`objection` judges a command, `command_topics(device/tag)` are where it can be asked for."""
        self._compiled: Final = compiled
        self._clock: Final = clock
        self._routes: Final = routes
        self._objection: Final = objection
        self._command_topics: Final = command_topics
        self._live: Final = live

    def explain(self, question: Question) -> Explanation:
        """Raises ValueError, for people."""
        place = self._find(question.tag)
        if question.write is not None:
            return self._backward(place, question.write)
        if question.raw is None and question.value is None:
            return self._of_now(place)
        return self._of_given(place, question)

    def _find(self, name: str) -> ConfiguredTag:
        device, _, tag = name.partition("/")
        site = self._compiled.site
        spec = site.devices.get(device)
        if spec is None:
            raise ValueError(f"found no device {device!r}, expected {choice(device, site.devices)}")
        if tag not in spec.tags:
            raise ValueError(f"found no tag {name!r}, expected one of {device}: {choice(tag, spec.tags)}")
        one = spec.tags[tag]
        layout = next(
            layout for layout in self._compiled.layouts if layout.device == device and tag in layout.index
        )
        driver = "" if isinstance(one.model, VirtualTag) else spec.driver
        return ConfiguredTag(one, layout, layout.index[tag], driver)

    # Forward

    def _of_now(self, place: ConfiguredTag) -> Explanation:
        if self._live is None:
            raise ValueError(
                "found no value to follow, expected --raw, --value or --write, or a running gateway"
            )
        reading = self._live.reading(place.device, place.spec.name)
        if reading is None:
            raise ValueError(f"found no value of {place.spec.point.name}, expected it in the running gateway")
        by_people = [one for one in self._live.interventions(place.spec.point.name) if one.is_of_value]
        made = None if by_people else reading.value  # what the device's value came to is not known then
        if place.driver:
            steps = [*self._read_now(place, reading), *self._expression(place, made)]
        else:
            steps = list(self._calculated(place, self._live, made))
        steps += [Step(name=one.kind.value, how=one.said(), value=shown(one.value)) for one in by_people]
        found = self._forward(place, steps, reading)
        if not reading.received_ns:
            return found
        age_s = (self._clock.monotonic_ns() - reading.monotonic_ns) / 1e9
        return msgspec.structs.replace(found, age_s=round(age_s, 3))

    def _read_now(self, place: ConfiguredTag, reading: Reading) -> list[Step]:
        assert self._live is not None
        explainer, driver = explainer_of(place.driver), self._live.driver(place.device)
        if explainer is None:
            return [Step(name="device", how=f"its driver, {place.driver}, tells no steps")]
        parts = self._parts(place)
        data = None if driver is None else explainer.held(parts, driver, place.device, place.spec.name)
        if data is None:
            # Stations that report by themselves: nobody keeps their octets.
            is_there = not is_bad(reading.quality)
            words = "as it reported it" if is_there else "nothing could be read the last time"
            return [Step(name="device", how=words)]
        steps, value, _ = explainer.read_steps(parts, place.device, place.spec.name, data)
        if getattr(explainer, "IS_SAMPLED", False) and self._is_later(place, value, reading):
            how = "the message above came after it"
            steps.append(Step(name="last scan", how=how, value=shown(reading.value)))
        return steps

    def _is_later(self, place: ConfiguredTag, value: Value, reading: Reading) -> bool:
        """Whether the device has said another value since the reading, as far as one can tell."""
        assert self._live is not None
        name = place.spec.point.name
        is_as_read = name not in self._compiled.expressions.tags and not self._live.interventions(name)
        return is_as_read and not is_bad(reading.quality) and value != reading.value

    def _calculated(self, place: ConfiguredTag, live: LivePorts, made: Value) -> Iterator[Step]:
        for one in self._compiled.virtual.points:
            if one.shown.point.name == place.spec.point.name:
                for needed in one.inputs:
                    device, _, tag = needed.tag.partition("/")
                    reading = live.reading(device, tag)
                    value = None if reading is None else shown(reading.value)
                    yield Step(name="tag", how=needed.tag, value=value)
                if one.detector is not None:
                    from gateway.pipeline.flow.detection import learning  # for sites that have them

                    if how := learning(one.detector):
                        yield Step(name="learns", how=how)
        yield from self._over_time(place, live)
        yield Step(name="expression", how=str(place.spec.model.expr), value=shown(made))

    def _over_time(self, place: ConfiguredTag, live: LivePorts) -> Iterator[Step]:
        windows = self._compiled.windows
        for group in () if windows is None else windows.groups:
            if group.layout.device == place.spec.point.device:
                column = group.layout.index.get(place.spec.name)
                if column is not None:
                    one = group.tags[column]
                    source = group.sources[one.source].points[one.column]
                    reading = live.reading(source.device, source.tag)
                    now = None if reading is None else shown(reading.value)
                    yield Step(name="now", how=one.inside, value=now)
                    yield Step(name="time", how=group.said)

    def _expression(self, place: ConfiguredTag, value: Value) -> list[Step]:
        expression = self._compiled.expressions.tags.get(place.spec.point.name)
        if expression is None:
            return []
        return [Step(name="expression", how=expression.expression.source, value=shown(value))]

    def _of_given(self, place: ConfiguredTag, question: Question) -> Explanation:
        name = place.spec.point.name
        if not place.driver:
            raise ValueError(f"found a value for {name}, which is calculated: expected none, to see it live")
        steps: list[Step] = []
        value, quality = None, GOOD
        expression = self._compiled.expressions.tags.get(name)
        if question.raw is not None:
            explainer = explainer_of(place.driver)
            if explainer is None:
                raise ValueError(
                    f"found raw bytes for {place.driver}, which tells no steps: expected a value"
                )
            data = bytes_of(question.raw)
            steps, value, quality = explainer.read_steps(
                self._parts(place), place.device, place.spec.name, data
            )
        elif question.value is not None:
            point = place.spec.point
            if expression is not None:
                point = msgspec.structs.replace(point, type=expression.given, labels=())
            value = value_from_text(point, question.value.encode())
            steps = [Step(name="driver", how="given", value=shown(value))]
        if expression is not None:
            if expression.has_memory:
                found = f"found {expression.expression.source!r}, which looks back at earlier values"
                raise ValueError(f"{found}, expected none, to see it live; or a case with several readings")
            if value is not None:
                value, quality = expression.result(value, quality)
            steps += self._expression(place, value)
        now_ns = self._clock.wall_ns()
        reading = Reading(
            point=place.spec.point,
            value=value,
            quality=quality,
            received_ns=now_ns,
            monotonic_ns=self._clock.monotonic_ns(),
            source_time_ns=None,
            scan=place.layout.scan,
            change=0,
        )
        return self._forward(place, steps, reading, is_given=True)

    def _forward(
        self, place: ConfiguredTag, steps: list[Step], reading: Reading, *, is_given: bool = False
    ) -> Explanation:
        point = place.spec.point
        device = self._compiled.site.devices[place.device]
        if point.tag in device.found:
            steps.insert(
                0, Step(name="tag", how=f"found at the device, as written down in {device.found_in}")
            )
        value, quality = honest(reading.value, reading.quality)
        text = label_of(point, value)
        if point.labels or point.flags:
            steps.append(Step(name="text", how="enum" if point.labels else "flags", value=text))
        steps.append(Step(name="quality", how=_judged_by(place, quality), value=describe(quality)))
        steps.extend(onward(self._compiled, point, reading.value, quality))
        return Explanation(
            tag=point.name,
            way="read",
            source="given" if is_given else "live",
            value=shown(value),
            text=text,
            unit=point.unit,
            description=point.description,
            quality=describe(quality),
            steps=tuple(steps),
            messages=tuple(self._messages(place, reading, is_given=is_given)),
        )

    def _messages(self, place: ConfiguredTag, reading: Reading, *, is_given: bool) -> Iterator[Message]:
        batch = Batch(
            layout=place.layout,
            columns=(place.column,),
            values=(reading.value,),
            quality=reading.quality,
            received_ns=reading.received_ns or self._clock.wall_ns(),
            source_time_ns=reading.source_time_ns,
        )
        marks_time = self._compiled.site.journal.unsynchronised == "mark"
        if marks_time and not is_given and not self._clock.is_synchronised():
            unsynchronised.mark(batch)
        for rule in self._compiled.site.publish:
            report = self._report(place, rule, reading, is_given=is_given)
            uplink = self._compiled.uplinks[rule.uplink]
            if isinstance(uplink, OwnMessages) and _is_about(rule, place):
                value, quality = honest(reading.value, reading.quality)
                said = "null" if value is None else str(shown(value))
                name = rule.model.metric_name(place.spec.name)
                where, text = uplink.said_of(place.device, name, said, quality)
                kind = self._compiled.site.uplinks[rule.uplink].kind
                yield Message(uplink=rule.uplink, topic=where, payload=text, format=kind, report=report)
            for route in self._routes(stream_name(rule), place.layout):
                for topic, payload in route.messages(batch):
                    yield Message(
                        uplink=rule.uplink,
                        topic=topic.decode(),
                        payload=_text(payload),
                        format=rule.model.format,
                        qos=route.qos,
                        retain=route.retain,
                        report=report,
                    )

    def _report(self, place: ConfiguredTag, rule: PublishRule, reading: Reading, *, is_given: bool) -> str:
        standing = None
        if self._live is not None and not is_given:
            standing = self._live.standing(stream_name(rule), place.layout, place.column)
        return report_words(
            policy_of(rule.model.report),
            deadband_of(place.layout, place.column),
            place.spec.point.unit,
            standing=standing,
            value=reading.value,
            quality=reading.quality,
            now_ns=self._clock.monotonic_ns(),
        )

    # Backward

    def _backward(self, place: ConfiguredTag, asked: str) -> Explanation:
        point = place.spec.point
        value = value_from_text(point, asked.encode())
        said = ParsedCommand(
            device=place.device,
            tag=place.spec.name,
            value=value,
            id=None,
            issued_ns=None,
            ttl_ns=None,
            reply_topic=None,
        )
        text = label_of(point, value)
        steps = [Step(name="text", how=f"enum: {text}", value=shown(value))] if text is not None else []
        refused = self._objection(said)
        if not refused:
            steps.append(Step(name="checks", how=what_may_be_written(place.spec), value="passed"))
            try:
                steps += self._write_steps(place, value)
            except (ArithmeticError, ValueError) as error:
                refused = str(error)
        return Explanation(
            tag=point.name,
            way="write",
            source="given",
            value=shown(value),
            text=text,
            unit=point.unit,
            description=point.description,
            steps=tuple(steps),
            topics=(*self._command_topics(point.name), *self._own_topics(place)),
            refused=refused,
        )

    def _own_topics(self, place: ConfiguredTag) -> Iterator[str]:
        """Where it can be set at uplinks that have their own topics."""
        for rule in self._compiled.site.commands:
            uplink = self._compiled.uplinks[rule.uplink]
            spec = command_spec(rule)
            columns = select(place.layout, Match(spec.match, spec.where))
            if isinstance(uplink, OwnMessages) and (columns is None or place.column in columns):
                yield uplink.command_topic(place.device)

    def _write_steps(self, place: ConfiguredTag, value: Value) -> Sequence[Step]:
        name, steps = place.spec.point.name, list[Step]()
        write, expression = self._compiled.expressions.writes.get(name), place.spec.model.write
        if write is not None:
            value = write(value)
            own = None if expression is None else expression.expr
            forward = self._compiled.expressions.tags[name].expression.source
            steps.append(Step(name="expression", how=own or f"{forward}, reversed", value=shown(value)))
        explainer = explainer_of(place.driver)
        if explainer is None:
            return [*steps, Step(name="device", how=f"its driver, {place.driver}, tells no steps")]
        parts, data = self._parts(place), None
        driver = None if self._live is None else self._live.driver(place.device)
        if driver is not None:
            data = explainer.held(parts, driver, place.device, place.spec.name)
        return [*steps, *explainer.write_steps(parts, place.device, place.spec.name, value, data)]

    def _parts(self, place: ConfiguredTag) -> Any:
        return self._compiled.links[self._compiled.site.devices[place.device].link]


def bytes_of(text: str) -> bytes:
    """`0x42 0x94 …`, `42 94`, `4294`: bytes in hexadecimal. Raises ValueError, for people."""
    digits = "".join(word.removeprefix("0x") for word in text.lower().replace(",", " ").split())
    try:
        return bytes.fromhex(digits)
    except ValueError:
        raise ValueError(f"found {text!r}, expected bytes in hexadecimal, such as '0x42 0x94'") from None


def _judged_by(place: ConfiguredTag, quality: Quality) -> str:
    low, high = place.spec.point.low, place.spec.point.high
    if low is not None and high is not None:
        return f"range {exact(low)} to {exact(high)}"
    return "" if quality == GOOD else "as it was read"


def _is_about(rule: PublishRule, place: ConfiguredTag) -> bool:
    return place.column in kept_rule(rule).columns(place.layout)


def _text(payload: bytes) -> str:
    """As text where it is one, else as hexadecimal digits."""
    try:
        text = payload.decode()
    except UnicodeDecodeError:
        return payload.hex(" ").upper()
    return text if text.replace("\n", "").isprintable() else payload.hex(" ").upper()
