"""The elements of a resource in XML, with the bytes between them (FHIR R4, "XML Representation")."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final
from xml.parsers import expat
from xml.sax.saxutils import escape

from drivers.fhir.definitions.resource import LEVELS_MAX
from drivers.fhir.fhirpath.model import ValueType
from drivers.fhir.xml.reading import NAMESPACE, XHTML
from gateway.pipeline.translate.json_editing.paths import Budget

_START_TAG: Final = re.compile(rb"""<([^\s/>]+)(?:\s+[^\s=]+\s*=\s*(?:"[^"]*"|'[^']*'))*\s*/?>""")
_ATTRIBUTE: Final = re.compile(rb"""\s+([^\s=]+)\s*=\s*("[^"]*"|'[^']*')""")
_ESCAPES: Final = {'"': "&quot;", "\t": "&#9;", "\n": "&#10;", "\r": "&#13;"}
_ATTRIBUTE_NAMES: Final = ("id", "url")  # FHIR elements that can be attributes, apart from the value


class XmlElement:
    """Implements `Element`. An element that holds a resource stands for that resource."""

    __slots__ = (
        "attributes",
        "end",
        "head",
        "lead",
        "markup",
        "name",
        "named",
        "ordered",
        "parent",
        "tag",
        "tail",
    )

    def __init__(self, parent: XmlElement | None, name: str, tag: bytes, head: bytes) -> None:
        """`tag` is the name with its prefix, and `head` the start tag."""
        self.parent, self.name, self.tag, self.head = parent, name, tag, head
        self.attributes: dict[str, str] = {}
        self.ordered: Final[list[XmlElement]] = []  # includes removed children
        self.named: Final[dict[str, dict[XmlElement, None]]] = {}
        # white space and comments before the start tag and before the end tag, and the end tag
        self.lead = self.tail = self.end = b""
        self.markup: bytes | None = None  # the whole element if it is a narrative; empty if it was removed

    @property
    def resource_type(self) -> str:
        """The name of the resource's own tag."""
        inner = self._inner()
        return "" if inner is self else inner.name

    def names(self) -> Iterable[str]:
        """Return the names of the children."""
        inner = self._inner()
        attributes = (name for name in _ATTRIBUTE_NAMES if name in inner.attributes)
        return [*attributes, *(name for name, children in inner.named.items() if children)]

    def children(self, name: str) -> Collection[XmlElement | _Attribute]:
        """Return the children with this name."""
        inner = self._inner()
        if name in _ATTRIBUTE_NAMES and name in inner.attributes:
            return [_Attribute(inner, name)]
        return inner.named.get(name, {}).keys()

    def add(self, name: str, parent_type: ValueType) -> XmlElement | _Attribute:
        """Insert an empty child where the order of the definition requires it."""
        inner = self._inner()
        if parent_type.keys[name].is_attribute:
            return _Attribute(inner, name)
        tag = inner.tag.removesuffix(inner.name.encode()) + name.encode()
        child = XmlElement(inner, name, tag, b"<%b/>" % tag)
        keys = list(parent_type.keys)
        later, at = set(keys[keys.index(name) + 1 :]), len(inner.ordered)
        while at and inner.ordered[at - 1].name in later:
            at -= 1
        if inner.ordered:
            lead = inner.ordered[max(0, at - 1)].lead
            child.lead = lead[len(lead.rstrip()) :]
        inner.ordered.insert(at, child)
        inner.named.setdefault(name, {})[child] = None
        return child

    def text(self) -> str:
        """Return the value of a primitive, or the markup of a narrative."""
        return self.attributes.get("value", "") if self.markup is None else self.markup.decode()

    def set_text(self, text: str, type_: ValueType) -> None:
        """Set or remove the value of a primitive."""
        if type_.name == "xhtml":
            self.markup = text.encode()
        else:
            self.set_attribute("value", text)

    def set_attribute(self, name: str, text: str) -> None:
        """Set an attribute, or remove it if the text is empty."""
        if (
            "\ufffe" in text
            or "\uffff" in text
            or any(char < " " and char not in "\t\n\r" for char in set(text))
        ):
            raise ValueError("found a control character, expected characters that XML allows")
        head, at = self.head, len(self.tag) + 1
        quoted = f'"{escape(text, _ESCAPES)}"'.encode()
        while (match := _ATTRIBUTE.match(head, at)) and match[1] != name.encode():
            at = match.end()
        if not text:
            self.attributes.pop(name, None)
            self.head = head[:at] + head[match.end() if match else at :]
            return
        self.attributes[name] = text
        if match:
            self.head = head[: match.start(2)] + quoted + head[match.end() :]
        else:
            self.head = b"%b %b=%b%b" % (head[:at], name.encode(), quoted, head[at:])

    def remove(self) -> None:
        """Remove the element and its indentation. Comments before it stay."""
        if self.parent is not None:
            self.parent.named[self.name].pop(self, None)
        self.markup = b""

    def tidy(self, name: str) -> None:
        """Do nothing: changes leave no remains in XML."""

    def pieces(self) -> Iterator[bytes]:
        """Yield the XML text."""
        if self.markup is not None:
            yield from (self.lead, self.markup) if self.markup else (self.lead.rstrip(),)
            return
        is_opened = bool(self.ordered) and self.head.endswith(b"/>")
        yield self.lead
        yield self.head[:-2] + b">" if is_opened else self.head
        for child in self.ordered:
            yield from child.pieces()
        yield self.tail + (b"</%b>" % self.tag if is_opened else self.end)

    def _inner(self) -> XmlElement:
        return self.ordered[0] if self.ordered and self.ordered[0].name[0].isupper() else self


class _Attribute:
    """Implements `Element` for `id` and `url` where they are attributes."""

    resource_type = ""

    def __init__(self, owner: XmlElement, name: str) -> None:
        self._owner: Final = owner
        self._name: Final = name

    def names(self) -> Iterable[str]:
        return ()

    def children(self, name: str) -> Collection[XmlElement]:  # noqa: ARG002 - it has none
        return ()

    def add(self, name: str, parent_type: ValueType) -> XmlElement:  # noqa: ARG002 - as `Element.add`
        raise ValueError(f"found {name} in {self._name}, expected none: it is an attribute in XML")

    def text(self) -> str:
        return self._owner.attributes.get(self._name, "")

    def set_text(self, text: str, type_: ValueType) -> None:  # noqa: ARG002 - as `Element.set_text`
        self._owner.set_attribute(self._name, text)

    def remove(self) -> None:
        self._owner.set_attribute(self._name, "")

    def tidy(self, name: str) -> None:
        pass


def parse_xml(data: bytes, budget: Budget) -> XmlElement:
    """Return an element without tags that holds the resource. Raises ValueError, which quotes no content."""
    return _Parser(data, budget).parse()


class _Parser:
    def __init__(self, data: bytes, budget: Budget) -> None:
        self._data: Final = data
        self._budget: Final = budget
        self._open: Final = [XmlElement(None, "", b"", b"")]
        self._at = 0  # the end of the last tag
        self._narrative_start = self._narrative_level = 0
        self._parser: Final = expat.ParserCreate(None, " ")
        self._parser.XmlDeclHandler = self._check_encoding
        self._parser.StartDoctypeDeclHandler = self._reject_doctype
        self._parser.StartElementHandler = self._start
        self._parser.EndElementHandler = self._end

    def parse(self) -> XmlElement:
        if b"\x00" in self._data[:4]:
            self._check_encoding("", "UTF-16", 0)
        try:
            self._parser.Parse(self._data, True)
        except expat.ExpatError as error:
            problem = f"{expat.ErrorString(error.code)} in line {error.lineno}"
            raise ValueError(f"found invalid XML ({problem}), expected a resource") from None
        self._open[0].tail = self._data[self._at :]
        return self._open[0]

    def _check_encoding(self, _version: str, encoding: str | None, _standalone: int) -> None:
        if encoding is not None and encoding.upper() not in {"UTF-8", "UTF8"}:
            raise ValueError("found XML in another encoding, expected UTF-8, as FHIR specifies")

    def _reject_doctype(self, *_details: Any) -> None:
        raise ValueError("found a DOCTYPE, expected a resource without one")

    def _start(self, qualified_name: str, attributes: dict[str, str]) -> None:
        self._budget.visit(1)
        if self._narrative_level:
            self._narrative_level += 1
            return
        namespace, _, name = qualified_name.rpartition(" ")
        is_narrative = (namespace, name) == (XHTML, "div") and len(self._open) > 1
        if namespace != NAMESPACE and not is_narrative:
            line = self._parser.CurrentLineNumber
            raise ValueError(f"found another namespace in line {line}, expected {NAMESPACE}")
        if len(self._open) > LEVELS_MAX:
            raise ValueError(f"found too many levels of nesting, expected at most {LEVELS_MAX}")
        start, parent = self._parser.CurrentByteIndex, self._open[-1]
        match = _START_TAG.match(self._data, start)
        assert match is not None  # the parser has accepted the tag
        element = XmlElement(parent, name, match[1], match[0])
        element.attributes, element.lead = attributes, self._data[self._at : start]
        parent.ordered.append(element)
        parent.named.setdefault(name, {})[element] = None
        self._open.append(element)
        self._at = match.end()
        self._narrative_start, self._narrative_level = start, int(is_narrative)

    def _end(self, _name: str) -> None:
        if self._narrative_level > 1:
            self._narrative_level -= 1
            return
        element = self._open.pop()
        if not element.head.endswith(b"/>"):
            start = self._parser.CurrentByteIndex
            stop = self._data.index(b">", start) + 1
            element.tail, element.end = self._data[self._at : start], self._data[start:stop]
            self._at = stop
        if self._narrative_level:
            element.markup, self._narrative_level = self._data[self._narrative_start : self._at], 0
