"""The entry of this room: a map, compiled once: batches to messages, and messages back to commands."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.pipeline.translate.command import (
    CommandMap,
    CommandSpec,
    ParsedCommand,
    Refusal,
    compile_command_rule,
)
from gateway.pipeline.translate.faults import RuleError
from gateway.pipeline.translate.match import Match, select
from gateway.pipeline.translate.plan import Message, Plan, compile_rule
from gateway.pipeline.translate.rename import called, same_name
from gateway.pipeline.translate.rule import RuleSpec


class TranslationMap(msgspec.Struct, frozen=True, kw_only=True):
    """What is published of points, what is taken as a command for them, or both."""

    gateway: str
    site: str
    publish: RuleSpec | None = None
    commands: CommandSpec | None = None


class Translator:
    """Both ways of one map. Pure: the same batch gives the same bytes, whenever it is asked."""

    __slots__ = ("_plans", "commands", "map")

    def __init__(self, translation: TranslationMap, commands: CommandMap | None) -> None:
        self.map: Final = translation
        self.commands: Final = commands  # None where the map has none
        self._plans: dict[Layout, Plan | None] = {}

    def forward(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """(topic, payload) of each message, in order; see `Plan.messages`."""
        plan = self.plan(batch.layout)
        return [] if plan is None else plan.messages(batch, historical=historical)

    def backward(self, topic: bytes, payload: bytes) -> ParsedCommand | Refusal:
        """What a message asks for, or why it is none. Never raises, whatever the bytes."""
        if self.commands is None:
            return Refusal(reason="nothing here takes commands", target=topic.decode(errors="replace"))
        return self.commands.backward(topic, payload)

    @property
    def filters(self) -> tuple[str, ...]:
        """What to subscribe to for `backward`."""
        return () if self.commands is None else self.commands.filters

    def command_topics(self) -> Iterable[tuple[bytes, str]]:
        """Each command topic with the point (`device/tag`) it sets."""
        return () if self.commands is None else self.commands.topics()

    def plan(self, layout: Layout) -> Plan | None:
        """The way forward for one layout, None where nothing of it is published.

        Layouts that were not there when the map was compiled (the journal knows older ones) are compiled when
        they are met. Raises `RuleError` where that cannot be.
        """
        rule = self.map.publish
        if rule is None:
            return None
        if layout not in self._plans:
            self._plans[layout] = compile_rule(rule, layout, gateway=self.map.gateway, site=self.map.site)
        return self._plans[layout]


def compile_map(translation: TranslationMap, layouts: Iterable[Layout] = ()) -> Translator:
    """Compile a map for all points there are. Raises `RuleError` with every fault, clashes of names included.

    Faults of `publish` have paths as they stand in the rule, those of `commands` too: compile them apart to
    know which is which.
    """
    layouts = tuple(layouts)
    commands: CommandMap | None = None
    if translation.commands is not None:
        commands = compile_command_rule(
            translation.commands, layouts, gateway=translation.gateway, site=translation.site
        )
    translator = Translator(translation, commands)
    if clashes := _name_clashes(translation.publish, layouts):
        raise RuleError(clashes)
    problems: dict[Problem, None] = {}
    topics: dict[bytes, str] = {}
    for layout in layouts:
        try:
            plan = translator.plan(layout)
        except RuleError as error:
            for one in error.problems:
                problems[Problem(one.path, f"{one.found} ({layout.device})", one.expected)] = None
            break  # other devices have the same faults: one example tells them
        for topic, owner in () if plan is None else plan.topics():
            if translation.publish is not None and translation.publish.tells_device:
                owner = owner.partition("/")[2] or "several devices"
            first = topics.setdefault(topic, owner)
            if first != owner:
                found = f"{topic.decode()!r} for {first} and for {owner}"
                problems[Problem(("topic",), found, "a topic of its own for each")] = None
    if problems:
        raise RuleError(problems)
    return translator


def _name_clashes(rule: RuleSpec | None, layouts: Iterable[Layout]) -> list[Problem]:
    """Tags of one device that get one name in different scans: `renamed` sees those of one scan."""
    if rule is None or not rule.rename:
        return []
    match, owners, problems = Match(rule.match, rule.where), dict[tuple[str, str], str](), list[Problem]()
    for layout in layouts:
        columns = select(layout, match)
        for column in range(len(layout)) if columns is None else columns:
            point = layout.points[column]
            tag = called(rule.rename, "tag", point.tag)
            first = owners.setdefault((point.device, tag), point.name)
            if first != point.name:
                key = point.tag if tag != point.tag else first.partition("/")[2]
                problems.append(same_name(tag, key, first, point.name))
    return problems
