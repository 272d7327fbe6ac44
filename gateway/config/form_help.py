"""Turns the description of a YAML key into help for its field, if the model's hints give none."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

_MANUAL: Final = re.compile(r"\s*\bSee [\w/-]+\.md\S*|[;,] see [\w/-]+\.md(#[\w-]+)?")
_EXAMPLE: Final = re.compile(r"(?::|, such as) `\[?\{([^`{]+?: [^`]*)\}\]?`(?=[.,])")
_FIRST_PAIR: Final = re.compile(r'([^:]+): (?:\[([^]]*)\]|"([^"]*)"|([^,{]+))')
_LIST: Final = re.compile(r"`\[([^`{\[]+)\]`")
_QUOTED: Final = re.compile(r'`"([^`"]+)"`')
_SETTING: Final = re.compile(r"`(\w+)(?:: (\w+))?`|\b([a-z]+(?:_[a-z]+)+)\b(?![:`}])")
_SECRET_FILE: Final = re.compile(r"\b([Ff])ile (?:with|that contains) (\w)")
_YAML: Final = re.compile(r"\{[^{}]*: |\{\}|\w\.md\b")
_SENTENCE_END: Final = re.compile(r"(?<=\.) (?=[A-Z`“])")


def manual_page(description: str) -> str:
    """Return the file name of the manual's page that a description names, or an empty string."""
    match = re.search(r"[\w-]+\.md\b", description)
    return match[0] if match else ""


def form_help(description: str, labels: Mapping[str, str], *, has_rows: bool, is_secret: bool) -> str:
    """Return a description with labels instead of keys, and without YAML or names of manual pages.

    `labels` has the other keys of the model. `has_rows` says that the field is a table of names and values.
    """

    def example(match: re.Match[str]) -> str:
        pair = _FIRST_PAIR.match(match[1]) if has_rows else None
        return "" if pair is None else f", such as {pair[1]} → {pair[2] or pair[3] or pair[4]}"

    def setting(match: re.Match[str]) -> str:
        key, value = match[1] or match[3], match[2]
        if key not in labels and value is None:
            return match[0]
        label = labels.get(key) or key.replace("_", " ").capitalize()
        return f"“{label}”" if value in {None, "true"} else f"“{label}” set to {value.replace('false', 'no')}"

    text = _EXAMPLE.sub(example, _MANUAL.sub("", description))
    text = _QUOTED.sub(r"`\1`", _LIST.sub(r"`\1`", _SETTING.sub(setting, text)))
    text = text.replace(", in quotes", "").replace(", as in `publish`", "")
    text = text.replace("; `{}` for the defaults", "").replace("; `{}` for its defaults", "")
    if is_secret:  # the field takes the secret itself
        text = _SECRET_FILE.sub(lambda match: match[2].upper() if match[1] == "F" else match[2], text)
        text = text.replace(", or credential:NAME", "")
    return " ".join(sentence for sentence in _SENTENCE_END.split(text) if not _YAML.search(sentence))
