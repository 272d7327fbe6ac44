"""The cases of a site: played, compared with what they expect, and the difference in lines."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from gateway.config.cases import MessageOf, SiteCase, case_files, load_cases
from gateway.config.files import MAIN_FILE
from gateway.config.load import load
from gateway.config.site import BridgeRule, CommandRule, PublishRule
from gateway.core.errors import ConfigError
from gateway.core.point import Value
from gateway.pipeline.maps.difference import (
    CaseResults,
    Difference,
    FailedCase,
    ReceivedMessage,
    compare,
    compared,
    sides,
    text_of,
)
from gateway.pipeline.plan.bridges import bridge_name
from gateway.pipeline.plan.compiled import Compiled, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rehearsal import Rehearsal, RehearsedMessage
from gateway.pipeline.translate.command_payload import PARSERS
from gateway.pipeline.translate.encoding import encoding_of
from gateway.pipeline.translate.payload import OBJECTS, Format

_RULES_NAMED_MAX: Final = 3


def run_site_cases(directory: Path, files: Iterable[Path], on_results: Callable[[CaseResults], None]) -> str:
    """Run the cases in `files`, or all of the site in `directory`. Return which rules they cover.

    `on_results` is called after each file. Raises `ConfigError` for errors in the configuration or the cases.
    """
    paths = list(files) or case_files(directory)
    if not paths:
        raise ConfigError(f"{directory}: found no cases, expected them in {directory / 'cases'}/*.yaml")
    stage = Rehearsal(compile_site(load(directory / MAIN_FILE, kinds())))
    shown: set[int] = set()
    for path in paths:
        cases = load_cases(path).cases
        failed = [
            FailedCase(case.name, place, differences)
            for case, place in cases
            if (differences := tuple(_run(stage, case, shown)))
        ]
        on_results(CaseResults(str(path), len(cases), tuple(failed)))
    return _coverage(stage.compiled, shown)


def _run(stage: Rehearsal, case: SiteCase, shown: set[int]) -> Iterator[Difference]:
    """What is not as the case says; the rules it shows are added to `shown`, by identity."""
    if case.message is not None:
        yield from _run_message(stage, case, case.message, shown)
        return
    try:
        played = stage.played(case.given)
    except ValueError as error:
        yield Difference("given", *sides(error))
        return
    made = [one for one in played.messages if case.uplink in {None, one.rule.uplink}]
    shown |= {id(one.rule) for one in made}
    if case.expect is not None:
        yield from compared(case.expect, map(_found, made))
    if case.written:
        rules = stage.compiled.site.bridge
        shown |= {id(rule) for rule in rules for one in rule.points if one.target.name in played.written}
        yield from _unlike(case.written, played.written)


def _unlike(expected: Mapping[str, Any], found: Mapping[str, Value]) -> Iterator[Difference]:
    """What bridges write otherwise than a case says, which names all of it."""
    for name in {**expected, **found}:
        one = text_of(expected[name]) if name in expected else None
        other = text_of(found[name]) if name in found else None
        if one is None or other is None or list(compare(expected[name], found[name], "")):
            yield Difference(name, one, other)


def _found(made: RehearsedMessage) -> ReceivedMessage:
    """What a payload says, where its format is one that can be read; else its text alone."""
    text = _as_text(made.payload)
    parse = PARSERS.get(Format(made.rule.model.format), PARSERS[Format.JSON])
    try:
        return ReceivedMessage(made.topic, text, parse(made.payload))
    except ValueError:
        return ReceivedMessage(made.topic, text, text)


def _as_text(payload: bytes) -> str:
    try:
        return payload.decode()
    except UnicodeDecodeError:
        return payload.hex(" ").upper()


def _run_message(
    stage: Rehearsal, case: SiteCase, message: MessageOf, shown: set[int]
) -> Iterator[Difference]:
    rules = [rule for rule in stage.compiled.site.commands if case.uplink in {None, rule.uplink}]
    shown |= {id(rule) for rule in rules}
    reason = ""
    for payload in _payloads(message.payload, rules):
        try:
            write = stage.written(case.uplink, message.topic, payload)
        except ValueError as error:
            reason = reason or str(error)
            continue
        target = f"{write.device}/{write.tag}"
        found = f"{target}: {text_of(write.value)}"
        if case.refused is not None:
            yield Difference(message.topic, f"refused: {case.refused}", found)
            return
        for name, value in case.written.items():
            if name != target or list(compare(value, write.value, "")):
                yield Difference(message.topic, f"{name}: {text_of(value)}", found)
        if case.sent and tuple(case.sent) != write.sent:
            yield Difference(message.topic, _frames(case.sent), _frames(write.sent))
        return
    if case.refused is not None and case.refused not in reason:
        yield Difference(message.topic, f"refused: {case.refused}", f"refused: {reason}")
    elif case.refused is None:
        wanted = ", ".join(f"{name}: {text_of(value)}" for name, value in case.written.items())
        yield Difference(message.topic, wanted or _frames(case.sent), f"refused: {reason}")


def _payloads(payload: Any, rules: Iterable[CommandRule]) -> Iterator[bytes]:
    """As it is sent: a text is itself, anything else is written in each format that a rule reads."""
    if isinstance(payload, str):
        yield payload.encode()
        return
    forms = {Format(rule.model.format) for rule in rules} & OBJECTS
    for form in sorted(forms | {Format.JSON}, key=lambda one: one is not Format.JSON):
        yield encoding_of(form).encode(payload)


def _coverage(compiled: Compiled, shown: set[int]) -> str:
    rules: list[tuple[str, PublishRule | CommandRule | BridgeRule]] = [
        *((f"publish {rule.model.topic or rule.uplink}", rule) for rule in compiled.site.publish),
        # A command without a topic is for metrics: it has no payload that could be written down here.
        *((f"commands {rule.model.topic}", rule) for rule in compiled.site.commands if rule.model.topic),
        *((f"bridge {bridge_name(rule)}", rule) for rule in compiled.site.bridge),
    ]
    missing = [name for name, rule in rules if id(rule) not in shown]
    if not missing:
        return f"all {len(rules)} rules in them"
    more = " …" if len(missing) > _RULES_NAMED_MAX else ""
    named = ", ".join(missing[:_RULES_NAMED_MAX])
    return f"{len(rules) - len(missing)} of {len(rules)} rules in them; not {named}{more}"


def _frames(frames: Iterable[bytes]) -> str:
    return ", ".join(frame.hex(" ").upper() for frame in frames) or "no request"
