"""Checks of the XHTML in a resource's narrative. FHIR R4, "Narrative", rules txt-1 and txt-2."""

from __future__ import annotations

import re
from typing import Any, Final
from xml.parsers import expat

NAMESPACE: Final = "http://www.w3.org/1999/xhtml"
_FORMATTING: Final = """
    a abbr acronym b big blockquote br caption cite code col colgroup dd dfn div dl dt em h1 h2 h3 h4 h5 h6
    hr i img li ol p pre q samp small span strong sub sup table tbody td tfoot th thead tr tt ul var
"""
_ATTRIBUTE_NAMES: Final = """
    abbr accesskey align alt axis bgcolor border cellhalign cellpadding cellspacing cellvalign char charoff
    charset cite class colspan compact coords dir frame headers height href hreflang hspace id lang longdesc
    name nowrap rel rev rowspan rules scope shape span src start style summary tabindex title type valign
    value vspace width xml:lang xml:space
"""
_ELEMENTS: Final = frozenset(_FORMATTING.split())
_ATTRIBUTES: Final = frozenset(_ATTRIBUTE_NAMES.split())


_COMMENT_OR_INSTRUCTION: Final = re.compile(r"<!--.*?-->|<\?.*?\?>", re.DOTALL)
_CDATA: Final = re.compile(r"<!\[CDATA\[(.*?)\]\]>", re.DOTALL)
_TAG: Final = re.compile(r"""<([^\s/>]+)([^>"']*(?:(?:"[^"]*"|'[^']*')[^>"']*)*)>""")
_ATTRIBUTE: Final = re.compile(r"""([^\s=/]+)\s*=\s*("[^"]*"|'[^']*')""")
_TEXT: Final = re.compile(r">[^<]*[^< \t\r\n]|<img\s[^>]*\bsrc\b")


def is_narrative(text: str) -> bool:
    """Return whether this is a `div` with only basic formatting and with some text or an image."""
    return not narrative_error(text)


def narrative_error(text: str) -> str:
    """Return the reason why a narrative is invalid, or an empty string if it is valid."""
    error = well_formedness_error(text)  # checked first so that the patterns below match only real tags
    if error:
        return error
    if "<!" in text or "<?" in text:
        text = _CDATA.sub("x", _COMMENT_OR_INSTRUCTION.sub("", text))
    tags = _TAG.findall(text)
    name, attributes = tags[0]
    if name != "div" or ("xmlns", NAMESPACE) not in _attributes(attributes):
        return f"found {name!r} without the namespace {NAMESPACE}, expected a div with it"
    errors = (_tag_error(name, attributes) for name, attributes in set(tags))
    return next((error for error in errors if error), "") or ("" if _TEXT.search(text) else "found no text")


def well_formedness_error(text: str) -> str:
    """Return the reason why this text is not a well-formed, embeddable XML element, or an empty string."""
    parser = expat.ParserCreate()
    parser.StartDoctypeDeclHandler = _reject_doctype
    try:
        parser.Parse(text, True)
    except expat.ExpatError as error:
        return f"found invalid XHTML: {error}"
    except (_DoctypeError, UnicodeEncodeError):
        return "found XHTML that cannot be embedded in a resource"
    return "found an XML declaration" if text.lstrip().startswith("<?xml") else ""


class _DoctypeError(Exception):
    """The text has a DOCTYPE, which is rejected because it could declare entities."""


def _reject_doctype(*_details: Any) -> None:
    raise _DoctypeError


def _attributes(text: str) -> list[tuple[str, str]]:
    return [(name, value[1:-1]) for name, value in _ATTRIBUTE.findall(text)]


def _tag_error(name: str, attributes: str) -> str:
    if name not in _ELEMENTS:
        return f"found the element {name!r}, expected formatted text"
    for attribute, value in _attributes(attributes) if attributes else ():
        if attribute not in _ATTRIBUTES and (attribute, value) != ("xmlns", NAMESPACE):
            return f"found the attribute {attribute!r}, expected formatted text"
    return ""
