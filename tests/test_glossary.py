"""The manual, samples, templates and messages use the terms of docs/start/glossary.md."""

import re
from functools import cache

import pytest

from tests.support.source_files import ROOT, project_files, text_of

pytestmark = pytest.mark.slow

# The term to use: the words that it replaces, and the lines (as `path: text`) in which those are correct.
TERMS = {
    "reject": (
        r"refus(?:es|ed|ing|als?)",
        (
            r"connection|(?:uplinks|outcome|or|and) refused|fhir refusal|refuses the probe"
            r'|refused(?:[:)]|", | \()|"refusals that|"refused requests"'  # released values and counters
        ),
    ),
    "directory": (
        r"(?:sub)?folders?",
        r"opcua|OPC UA|sparkplug|unified-namespace|: folder|folder(?::| driver| [ |]|\])|# Folder$",
    ),
    "tag": (r"(?:gateway's|exposed|served|calculated|boolean|numeric) points?", r"^$"),
    "line or connection": (r"(?:network|slow|metered) links?", r"^$"),
    "error or reason": (r"troubles?|objections?", r"trouble code"),
}
PYTHON_TEXT = re.compile(r'#.*|"""[\s\S]*?"""|("(?:[^"\\\n]|\\.)*")')
CODE = re.compile(r'`[^`]*`|\{[^{}]*\}|\b(?:class|name)="[^"]*"')
STEMS = ("refus", "folder", " point", " link", "trouble", "objection")


@cache
def users_text():
    """Return the lines and string literals that may contain a replaced word, as (path, text)."""
    texts = []
    for path in project_files():
        name = str(path).removeprefix(f"{ROOT}/")
        if name.startswith(("tests/", "bench/", "script/")) or path.name == "glossary.md":
            continue
        if path.suffix == ".py":
            parts = [literal for literal in PYTHON_TEXT.findall(text_of(path)) if " " in literal]
        elif path.suffix in {".md", ".html"} or path.name in {"sample.yaml", "starter.yaml"}:
            parts = text_of(path).splitlines()
        else:
            continue
        texts += [(name, part) for part in parts if any(map(part.lower().__contains__, STEMS))]
    return texts


def violations(term, texts):
    words, exceptions = TERMS[term]
    pattern = re.compile(rf"(?<![\w./$-])(?:{words})(?![\w/=])", re.IGNORECASE)
    lines = (f"{name}: {text}" for name, text in texts if pattern.search(CODE.sub("", text)))
    return [line for line in lines if not re.search(exceptions, line)]


@pytest.mark.parametrize("term", TERMS)
def test_users_text_has_no_other_word_for(term):
    assert users_text()
    assert not (lines := violations(term, users_text())), "\n".join(lines)


@pytest.mark.parametrize("term", TERMS)
def test_other_word_is_found_except_in_code(term):
    text = "The folder refuses exposed points if a network link has trouble."
    assert violations(term, [("a.md", text), ("b.md", f"`{text}`")]) == [f"a.md: {text}"]
