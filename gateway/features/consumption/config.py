"""The `bills` configuration section: the heading and the words of the tenants' sheets."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, NamedTuple

from pydantic import Field

from gateway.config.model import Model
from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import to_python
from gateway.config.resolve.reading import SectionReader
from gateway.config.values import FileRef, Text
from gateway.features.consumption.model import Language


class BillsSection(Model):
    """The heading and the language of the tenants' sheets."""

    building: Text = Field("", description="The building's name or address.")
    sender: Text = Field("", description="Who sends the sheets, with an address.")
    language: Language = Field("en", description="The language of the sheets.")
    words_file: Annotated[str, FileRef()] | None = Field(
        None, description="A file with your own words for that language."
    )


class Bills(NamedTuple):
    """The section, and the words of its file."""

    section: BillsSection
    words: dict[str, str]


def shipped_words(language: Language) -> dict[str, str]:
    """Return the words of a sheet. Blocks."""
    return _words((Path(__file__).parent / f"words/{language}.yaml").read_bytes())


def read_bills(reading: SectionReader) -> Bills | None:
    """Return the section with its words."""
    if (section := reading.model(BillsSection)) is None:
        return None
    if section.words_file is None:
        return Bills(section, {})
    file, known = reading.host.directory / section.words_file, shipped_words("en")
    try:
        words = _words(reading.host.sources.read(file))
    except OSError as error:
        reading.error(("words_file",), f"no file {file} ({error.strerror})", "one relative to the main file")
    except ValueError as error:
        reading.error(("words_file",), f"{error} in {file}", "lines such as `title: Consumi`")
    else:
        if unknown := sorted(words.keys() - known.keys()):
            reading.error(
                ("words_file",), f"the key {unknown[0]!r:.100} in {file}", f"one of {', '.join(known)}"
            )
        reading.result.files.append(str(file.absolute()))
        return Bills(section, words)
    return None


def _words(data: bytes) -> dict[str, str]:
    node, errors = read(data, "words")
    words = None if node is None or errors else to_python(node)
    if not isinstance(words, dict) or not all(isinstance(text, str) for text in (*words, *words.values())):
        raise ValueError("something other than keys with texts")
    return words
