"""String functions. FHIRPath N1, "String Manipulation", and the additions of release 3."""

from __future__ import annotations

import base64
import binascii
import html
import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items, single
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.limits import ITEMS_MAX, TICKS_PER_READING, check_items, check_length
from drivers.fhir.fhirpath.patterns import has_match, is_full_match, replace_matches

_JSON_ESCAPES: Final = re.compile(r"(?:\\u[0-9a-fA-F]{4})++|\\.?", re.DOTALL)


def scalar_function(
    change: Callable[..., Any], least: int = 0, most: int = 0, *, wants: type = str, is_slow: bool = False
) -> Function:
    """Build a function whose input and arguments are single values.

    If any of them is empty, the result is `{}`. If `is_slow`, each call is timed.
    """

    def build(call: Invocation) -> Compiled:
        run = call.source.run
        arguments = [call.at_call_site(number).run for number in range(len(call.arguments))]

        def changed(this: Items, context: Context) -> Items:
            value = single(run(this, context))
            if value is None:
                return ()
            if not isinstance(value, wants):
                raise EvaluationError(f"wrong input type for {call.name}()")
            argument_values = [single(argument(this, context)) for argument in arguments]
            if None in argument_values:
                return ()
            work = TICKS_PER_READING if is_slow else len(value) // 256 if isinstance(value, str) else 0
            context.timer.tick(work)
            try:
                result = change(value, *argument_values)
            except (TypeError, AttributeError) as error:
                raise EvaluationError(f"wrong argument type for {call.name}()") from error
            context.timer.tick(work)
            if isinstance(result, str):
                context.spend_text(result)
            elif isinstance(result, list):
                context.spend(len(result))
                context.spend_text(value if isinstance(value, str) else "")
            return () if result is None else result if isinstance(result, list) else (result,)

        return Compiled(changed, frozenset())

    return Function(build, least, most)


def _substring(text: str, start: int, length: int | None = None) -> str | None:
    if not 0 <= start < len(text):
        return None
    return text[start:] if length is None else text[start : start + max(0, length)]


def _replace(text: str, part: str, new: str) -> str:
    check_length(len(text) + text.count(part) * (len(new) - len(part)))
    return text.replace(part, new)


def _split(text: str, separator: str = "") -> list[str]:
    parts = text.split(separator, ITEMS_MAX) if separator else list(text[: ITEMS_MAX + 1])
    check_items(parts)
    return parts


def _encode(text: str, kind: str) -> str | None:
    data = text.encode()
    encoders: Mapping[str, Callable[[bytes], bytes]] = {
        "hex": binascii.hexlify, "base64": base64.b64encode, "urlbase64": base64.urlsafe_b64encode,
    }  # fmt: skip
    return encoders[kind](data).decode() if kind in encoders else None


def _decode(text: str, kind: str) -> str | None:
    decoders: Mapping[str, Callable[[str], bytes]] = {
        "hex": binascii.unhexlify, "base64": base64.b64decode, "urlbase64": base64.urlsafe_b64decode,
    }  # fmt: skip
    try:
        return decoders[kind](text).decode() if kind in decoders else None
    except (binascii.Error, ValueError):
        raise EvaluationError(f"the string is not valid {kind}") from None


def _escape(text: str, kind: str) -> str | None:
    return html.escape(text) if kind == "html" else json.dumps(text)[1:-1] if kind == "json" else None


def _unescape(text: str, kind: str) -> str | None:
    if kind == "html":
        return html.unescape(text)
    try:
        return _JSON_ESCAPES.sub(lambda found: json.loads(f'"{found[0]}"'), text) if kind == "json" else None
    except json.JSONDecodeError:
        raise EvaluationError("the string has invalid JSON escaping") from None


def _join(call: Invocation) -> Compiled:
    run = call.source.run
    separator = call.at_call_site(0).run if call.arguments else lambda _this, _context: ("",)

    def join(this: Items, context: Context) -> Items:
        texts = [single((item,)) for item in run(this, context)]
        between = single(separator(this, context)) or ""
        if not isinstance(between, str):
            raise EvaluationError("wrong argument type for join()")
        parts = [text for text in texts if isinstance(text, str)]
        check_length(sum(map(len, parts)) + len(between) * len(parts))
        joined = between.join(parts)
        context.spend_text(joined)
        return (joined,) if texts else ()

    return Compiled(join, frozenset())


FUNCTIONS: Final[Mapping[str, Function]] = {
    "indexOf": scalar_function(lambda text, part: text.find(part), 1, 1),
    "lastIndexOf": scalar_function(lambda text, part: text.rfind(part), 1, 1),
    "substring": scalar_function(_substring, 1, 2),
    "startsWith": scalar_function(lambda text, part: text.startswith(part), 1, 1),
    "endsWith": scalar_function(lambda text, part: text.endswith(part), 1, 1),
    "contains": scalar_function(lambda text, part: part in text, 1, 1),
    "upper": scalar_function(lambda text: text.upper()),
    "lower": scalar_function(lambda text: text.lower()),
    "replace": scalar_function(_replace, 2, 2),
    "matches": scalar_function(has_match, 1, 2, is_slow=True),
    "matchesFull": scalar_function(is_full_match, 1, 2, is_slow=True),
    "replaceMatches": scalar_function(replace_matches, 2, 2, is_slow=True),
    "length": scalar_function(len),
    "toChars": scalar_function(_split),
    "trim": scalar_function(lambda text: text.strip()),
    "split": scalar_function(_split, 1, 1),
    "join": Function(_join, 0, 1),
    "encode": scalar_function(_encode, 1, 1),
    "decode": scalar_function(_decode, 1, 1),
    "escape": scalar_function(_escape, 1, 1),
    "unescape": scalar_function(_unescape, 1, 1),
}
