"""The rules under `commands`: their topics, the parsing of messages, and the responses."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from gateway.config.site import CommandRule, Site
from gateway.core.command import (
    AgeProof,
    Arrival,
    CommandResult,
    Policy,
)
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.poison import PoisonInputError, isolated
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.translate.command_value import KindOf
from gateway.pipeline.translate.commands.command import (
    STATUS_CODES,
    CommandSpec,
    ParsedCommand,
    RejectedCommand,
    build_reply,
)
from gateway.pipeline.translate.commands.command_group import (
    ParsedGroup,
    ParsedMessage,
    rejection_status,
)
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.one_topic import METHOD_RESPONSES, with_status
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map


class CompiledRule(msgspec.Struct, frozen=True):
    """A command rule with its table of topics."""

    rule: CommandRule
    translator: Translator
    policy: Policy

    def arrival(self, message: CommandMessage, parsed: ParsedMessage) -> Arrival:
        """Return how a message arrived. Without an id, a sender cannot tell which response is its own."""
        arrival = message.arrival
        if self.rule.model.when == "leading":
            arrival = msgspec.structs.replace(arrival, is_leader_only=True)
        if parsed.reply_topic is not None and (parsed.id is not None or self.rule.model.responds_once):
            return arrival
        return msgspec.structs.replace(arrival, has_response=False)

    def reply(
        self, message: CommandMessage, parsed: ParsedMessage, result: CommandResult, now_ns: int
    ) -> None:
        """Publish the response to a message, if it has a reply topic."""
        topic, qos = parsed.reply_topic, self.rule.model.qos
        if topic is None:
            return
        if topic.startswith(METHOD_RESPONSES):
            status = rejection_status(parsed) or STATUS_CODES[result.outcome]
            topic, qos = with_status(topic, status), 0  # QoS 1 would resend it on the next connection
        message.reply(topic, build_reply(result, now_ns=now_ns), qos)


class CommandRules:
    """The command rules of all uplinks that have configurable topics."""

    def __init__(self, kind_of: KindOf) -> None:
        self._kind_of: Final = kind_of
        self._rules: dict[str, list[CompiledRule]] = {}
        self._leader_only: frozenset[tuple[str, str]] = frozenset()

    def apply(self, site: Site, layouts: Sequence[Layout]) -> None:
        """Replace the rules with those of `site`."""
        self._rules = {}
        indexed = IndexedLayouts(layouts)
        for rule in site.commands:
            if not rule.model.topic:  # this uplink has no configurable topics
                continue
            translation = TranslationMap(
                gateway=site.public_name, site=site.site, commands=command_spec(rule)
            )
            compiled = compile_map(translation, indexed)
            self._rules.setdefault(rule.uplink, []).append(CompiledRule(rule, compiled, policy_of(rule)))
        self._leader_only = frozenset(
            (uplink, name)
            for uplink, rules in self._rules.items()
            for rule in rules
            if rule.rule.model.when == "leading"
            for _, name in rule.translator.command_topics()
        )

    def filters(self, uplink: str) -> tuple[tuple[str, int], ...]:
        """Return the topic filters that an uplink must subscribe to, with their QoS."""
        return tuple(
            (topic_filter, rule.rule.model.qos)
            for rule in self._rules.get(uplink, ())
            for topic_filter in rule.translator.filters
        )

    def topics_of(self, point: str) -> list[str]:
        """Return the topics that accept commands for `device/tag`."""
        rules = [rule for uplink_rules in self._rules.values() for rule in uplink_rules]
        pairs = [pair for rule in rules for pair in rule.translator.command_topics()]
        return [topic.decode() for topic, name in pairs if name == point]

    def leader_only_tags(self) -> frozenset[tuple[str, str]]:
        """Return the uplink and `device/tag` of each tag with `when: leading`; a new object after `apply`."""
        return self._leader_only

    def parse(
        self, uplink: str, topic: str, payload: bytes
    ) -> tuple[CompiledRule | None, ParsedMessage | None]:
        """Parse a message and return the matching rule and the command.

        If no rule yields a command, return the most useful rejection and its rule.
        """
        name = topic.encode()
        groups, rejections = [], []
        for rule in self._rules.get(uplink, ()):
            try:
                with isolated():
                    parsed = rule.translator.backward(name, payload, self._kind_of)
            except PoisonInputError as error:
                parsed = RejectedCommand(reason=f"{topic}: {error}", target=topic)
            if isinstance(parsed, ParsedCommand):
                return rule, parsed
            if isinstance(parsed, ParsedGroup):
                groups.append((rule, parsed))
            else:
                rejections.append((rule, parsed))
        if groups:
            return _merge(groups)
        return max(rejections, key=lambda pair: _rank(pair[1])) if rejections else (None, None)


def _merge(groups: Sequence[tuple[CompiledRule, ParsedGroup]]) -> tuple[CompiledRule, ParsedMessage]:
    """Combine the parses of one group by the rules that share its topic.

    Each value gets the policy of the first rule that covers it, as it would in a message of its own. The
    strictest of these rules handles the message.
    """
    chosen = [
        max(zip(groups, parts, strict=True), key=lambda pair: _rank(pair[1]))
        for parts in zip(*(group.parts for _, group in groups), strict=False)
    ]
    rule, group = max(
        (source for source, _ in chosen),
        key=lambda pair: (pair[0].rule.model.when == "leading", pair[0].rule.model.rule.dedupe == "id"),
    )
    parts = tuple(part for _, part in chosen)
    if all(isinstance(part, RejectedCommand) and part.is_stray for part in parts):
        return rule, parts[0]
    policies = tuple(source.policy for (source, _), _ in chosen)
    return rule, msgspec.structs.replace(group, parts=parts, policies=policies)


def _rank(parsed: ParsedCommand | RejectedCommand) -> tuple[bool, bool, int]:
    """Rank the parses of one value by different rules.

    The lower the status, the further the rule got: an invalid value, an unknown tag, method or topic.
    """
    if isinstance(parsed, ParsedCommand):
        return True, True, 0
    return parsed.reply_topic is not None, not parsed.is_stray, -parsed.status


def command_spec(rule: CommandRule) -> CommandSpec:
    """Convert a configured command rule to the translator's `CommandSpec`."""
    model = rule.model
    return CommandSpec(
        match=tuple(model.match),
        topic=model.topic,
        reply=model.reply or "",
        format=Format(model.format),
        binary=model.binary or "",
        where=tuple(model.where.items()),
        rename=tuple((name, tuple(table.items())) for name, table in model.rename.items()),
        has_one_topic=model.has_one_topic,
        method=model.method or "",
    )


def check_commands(site: Site, layouts: Iterable[Layout]) -> list[Problem]:
    """Return naming problems in rules with `rename`. Other rules cannot clash unless their topics do."""
    problems: list[Problem] = []
    layouts = IndexedLayouts.of(layouts)
    for rule in site.commands:
        if not rule.model.rename:
            continue
        try:
            compile_map(
                TranslationMap(gateway=site.public_name, site=site.site, commands=command_spec(rule)), layouts
            )
        except RuleError as error:
            problems += [
                Problem((*rule.path, *problem.path), problem.found, problem.expected)
                for problem in error.problems
            ]
    return problems


def policy_of(rule: CommandRule) -> Policy:
    """Return a rule's policy on the age of commands."""
    settings = rule.model.rule
    return Policy(
        ttl_ns=settings.ttl_ns or None,
        accepts_held=settings.ttl_ns == 0,
        age_proof=AgeProof(settings.age_proof),
    )
