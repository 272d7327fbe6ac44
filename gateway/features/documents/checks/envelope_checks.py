"""Checks the conditions of a route on the sender's address and the AE titles."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from gateway.config.document_models import UPLINK, EndpointSpec, SourceModel
from gateway.core.documents.document_envelope import SENDER_ADDRESS, AddressFilter
from gateway.core.errors import split_found_expected
from gateway.core.matching.pattern import EXCLUDE, Where

_TITLE_CHARACTERS: Final = 16  # PS3.5, table 6.2-1
_TITLE_EXPECTED: Final = "an AE title: 1 to 16 ASCII characters, without a backslash or surrounding spaces"


def envelope_errors(
    path: str, patterns: Sequence[str], sources: Collection[EndpointSpec[SourceModel]]
) -> Iterator[tuple[str, str]]:
    """Yield (found, expected) for each error in a condition on one of `ENVELOPE_PATHS`.

    `sources` are the sources whose documents can take the route.
    """
    if path == SENDER_ADDRESS:
        try:
            AddressFilter(patterns)
        except ValueError as error:
            yield split_found_expected(error)
    else:
        for pattern in patterns:
            if not _is_title_pattern(pattern.removeprefix(EXCLUDE)):
                yield repr(pattern), _TITLE_EXPECTED
    envelopes = [source.model.envelope() for source in sources if source.driver != UPLINK]
    values = [envelope[path] for envelope in envelopes if path in envelope]
    if sources and not values:
        names = ", ".join(source.name for source in sources)
        needed = (
            "a source that listens on the network"
            if path == SENDER_ADDRESS
            else "a source that has AE titles"
        )
        yield f"{path}, which is unknown for documents from {names}", f"a route from {needed}"
    elif values and not any(
        value is None or Where([(path, patterns)]).matches({path: value}) for value in values
    ):
        titles = ", ".join(sorted(map(str, set(values))))
        yield (
            f"a condition on {path} that never matches, because the source only accepts {titles}",
            "a source without `title`, which accepts any called AE title",
        )


def _is_title_pattern(text: str) -> bool:
    is_valid = text.isascii() and text.isprintable() and "\\" not in text and text == text.strip()
    return is_valid and bool(text) and len(text.replace("*", "")) <= _TITLE_CHARACTERS
