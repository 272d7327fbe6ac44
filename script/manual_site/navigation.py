"""Derives the site's navigation from the headings and links of the home page."""

from __future__ import annotations

from itertools import pairwise
from pathlib import PurePosixPath
from typing import Any

from script.manual_site.pages import HOME, Manual


def navigation(manual: Manual) -> list[dict[str, Any]]:
    """Return MkDocs' `nav`. An unlisted page joins the section that has most pages of its directory."""
    home = manual.pages[HOME]
    chapters: list[dict[str, Any]] = []
    groups: list[tuple[list[dict[str, Any]], list[str]]] = []  # the entries and the paths under each heading
    listed = {HOME}
    for section in home.sections[1:]:
        entries: list[dict[str, Any]] = []
        paths: list[str] = []
        if section.level == 2:
            chapters.append({section.title: entries})
            chapter = entries
        else:
            chapter.append({section.title: entries})
        groups.append((entries, paths))
        for link, label in pairwise(child for token in section.tokens for child in token.children or ()):
            target = home.target(link) if link.type == "link_open" else None
            if target and (path := target[0]) in manual.pages and path not in listed:
                entries.append({label.content or manual.pages[path].title: path})
                paths.append(path)
                listed.add(path)
    for path in sorted(manual.pages.keys() - listed):
        entries, _ = max(groups, key=lambda group: _count_neighbours(path, group[1]))
        position = sum(isinstance(value, str) for entry in entries for value in entry.values())
        entries.insert(position, {manual.pages[path].title: path})  # before the subsections
    return [{"Home": HOME}, *chapters]


def _count_neighbours(path: str, others: list[str]) -> list[int]:
    """Count the paths in and below each ancestor of `path`, starting with its own directory."""
    parents = [PurePosixPath(other).parent for other in others]
    return [
        count
        for ancestor in PurePosixPath(path).parents
        for count in (parents.count(ancestor), sum(parent.is_relative_to(ancestor) for parent in parents))
    ]
