"""Describes the structure of a configuration in terms of its secret annotations, to locate secret fields."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Annotated, Any, Final, Literal, get_args, get_origin

import msgspec
from pydantic import BaseModel

from gateway.config.keys.console import ConsoleSection
from gateway.config.keys.journal import JournalSection
from gateway.config.keys.publish import Publish
from gateway.config.kinds import DocumentModels, Kinds, driver_endpoint_fields
from gateway.config.models import Commands, GatewaySection, HttpSection, ScanSection
from gateway.config.plugins.feature_sections import section_models
from gateway.config.secret_marks import NotSecret, Secret, SecretMark
from gateway.config.values import FileRef

SECRET_NAME: Final = re.compile(
    r"(?i).*(password|passwd|passphrase|secret|token|(api|private|access)[_-]?key|authorization)"
)
"""Names that are treated as secrets when there is no annotation: unknown keys, and unmarked fields of
plug-ins.
"""

_SINGLE_MODELS: Final[dict[str, type[BaseModel]]] = {
    "gateway": GatewaySection,
    "http": HttpSection,
    "journal": JournalSection,
    "console": ConsoleSection,
}
_LISTED_MODELS: Final[dict[str, type[BaseModel]]] = {
    "scan": ScanSection,
    "publish": Publish,
    "commands": Commands,
}


class Shape(msgspec.Struct, frozen=True, kw_only=True):
    """The models' declarations for one field path of a configuration."""

    models: tuple[type[BaseModel], ...] = ()  # any of them describes the keys of a mapping
    keys: dict[str, Shape] = {}  # keys that the loader handles without a model
    entries: Shape | None = None  # shape of the items of a list, or of a mapping with user-defined keys
    mark: SecretMark | FileRef | NotSecret | None = None
    is_text: bool = False
    is_list: bool = False
    has_integer_keys: bool = False

    def child(self, key: str) -> Shape | None:
        """Return the shape of the value of `key`, or None if the key is unknown."""
        if key in self.keys:
            return self.keys[key]
        shapes = [shape for model in self.models if (shape := fields_of(model).get(key)) is not None]
        return _union(shapes) if shapes else self.entries


@cache
def fields_of(model: type[BaseModel]) -> dict[str, Shape]:
    """Return the shapes of a model's fields, by the keys that users write."""
    fields: dict[str, Shape] = {}
    for name, field in model.model_fields.items():
        key, shape = field.alias or name, _shape(field.annotation, field.metadata)
        if shape.mark is None and shape.is_text and SECRET_NAME.fullmatch(key):
            shape = msgspec.structs.replace(shape, mark=Secret())
        fields[key] = shape
    return fields


def _shape(annotation: Any, metadata: Iterable[Any] = ()) -> Shape:
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        shape = _shape(arguments[0], arguments[1:])
    elif origin is Literal:
        shape = Shape()
    elif origin is dict:
        key = get_args(arguments[0])[0] if get_origin(arguments[0]) is Annotated else arguments[0]
        shape = Shape(entries=_shape(arguments[1]), has_integer_keys=key is int)
    elif origin in {list, tuple, set, frozenset}:
        shape = Shape(entries=_union([_shape(argument) for argument in arguments]), is_list=True)
    elif arguments:
        shape = _union([_shape(argument) for argument in arguments])
    elif isinstance(annotation, type) and issubclass(annotation, BaseModel):
        shape = Shape(models=(annotation,))
    else:
        shape = Shape(is_text=annotation is str)
    marks = [item for item in metadata if isinstance(item, SecretMark | FileRef | NotSecret)]
    return msgspec.structs.replace(shape, mark=marks[-1]) if marks else shape


def _union(shapes: list[Shape]) -> Shape:
    """Combine alternative shapes. If their marks differ, the one that hides the most wins."""
    if len(shapes) == 1:
        return shapes[0]
    entries = [shape.entries for shape in shapes if shape.entries is not None]
    marks = [shape.mark for shape in shapes if shape.mark is not None]
    return Shape(
        models=tuple(dict.fromkeys(model for shape in shapes for model in shape.models)),
        entries=_union(entries) if entries else None,
        mark=max(
            marks, key=lambda mark: (isinstance(mark, Secret), isinstance(mark, SecretMark)), default=None
        ),
        is_text=any(shape.is_text for shape in shapes),
        is_list=any(shape.is_list for shape in shapes),
        has_integer_keys=any(shape.has_integer_keys for shape in shapes),
    )


def root_shape(kinds: Kinds, named: Iterable[str]) -> Shape:
    """Return the shape of a configuration file.

    `named` lists the drivers that the file names. Only these built-in drivers are imported. That is enough
    because they declare secrets only in links, sources and destinations, which name their driver.
    """
    driver_names = {*named, kinds.implicit_driver}

    def is_needed(kind: str) -> bool:
        return kind in driver_names or kind not in kinds.shipped

    names = dict.fromkeys([*driver_names, *kinds.installed()])
    drivers = [kinds.drivers[kind] for kind in names if is_needed(kind) and kind in kinds.drivers]
    documents = [kinds.documents[kind] for kind in names if is_needed(kind) and kind in kinds.documents]
    servers = [driver.server for driver in drivers if driver.server is not None]
    tag = _any_of(driver.tag for driver in drivers)
    device = Shape(
        models=tuple(driver.device for driver in drivers), keys={"tags": Shape(entries=tag), "defaults": tag}
    )
    exposures, point = tuple(server.exposure for server in servers), _any_of(end.point for end in servers)
    links = [*(driver.link for driver in drivers), *(server.link for server in servers)]
    return Shape(
        keys={
            **{key: Shape(models=(model,)) for key, model in _SINGLE_MODELS.items()},
            **{key: Shape(entries=Shape(models=(model,))) for key, model in _LISTED_MODELS.items()},
            **_feature_shapes(documents),
            "links": Shape(entries=_any_of(links)),
            "uplinks": Shape(entries=_any_of(kinds.uplinks.values())),
            "templates": Shape(entries=device),
            "devices": Shape(entries=device),
            "expose": Shape(entries=Shape(models=exposures, keys={"points": Shape(entries=point)})),
            "bridge": Shape(entries=Shape(keys={"to": Shape(models=(*exposures, *point.models))})),
        }
    )


def _feature_shapes(drivers: list[DocumentModels]) -> dict[str, Shape]:
    """Return the shapes of the features' sections. Without a model, every value counts as a secret."""
    models, unusable = section_models()
    shapes = dict.fromkeys(unusable, Shape(mark=Secret()))
    for section, model in models:
        ends = {
            key: Shape(entries=_any_of(mark.models(drivers)))
            for key, mark in driver_endpoint_fields(model).items()
        }
        shape = Shape(models=(model,), keys=ends)
        shapes[section.key] = Shape(entries=shape) if section.declared.list_of else shape
    return shapes


def _any_of(models: Iterable[type[BaseModel] | None]) -> Shape:
    return Shape(models=tuple(model for model in models if model is not None))


def marked_keys(root: Shape) -> Iterator[tuple[tuple[str, ...], SecretMark | FileRef | NotSecret]]:
    """Yield the keys that lead to each marked field, and its mark. Each model is visited once."""
    seen: set[type[BaseModel]] = set()
    stack: list[tuple[tuple[str, ...], Shape]] = [((), root)]
    while stack:
        path, shape = stack.pop()
        if shape.mark is not None:
            yield path, shape.mark
        if shape.entries is not None:
            stack.append((path, shape.entries))
        children = list(shape.keys.items())
        for model in shape.models:
            if model not in seen:
                seen.add(model)
                children += fields_of(model).items()
        stack += [((*path, key), child) for key, child in children]
