"""Describes the forms for the configuration, including those of installed drivers, uplinks and features."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, TypeVar
from zoneinfo import available_timezones

import msgspec
from msgspec.structs import replace

from gateway.config.editing.editable import LINKS, SERVERS, collections
from gateway.config.editing.form_shapes import FormField, Group, Shape, Shapes, Variant
from gateway.config.form_hints import FormHints, hints_of
from gateway.config.keys.journal import JournalSection
from gateway.config.keys.publish import Publish
from gateway.config.kinds import Kinds, driver_endpoint_fields
from gateway.config.model import Model
from gateway.config.models import Commands, GatewaySection, ScanSection
from gateway.config.plugins.feature_sections import DeclaredSection, section_models
from gateway.config.starter import STARTER_NAME
from gateway.config.tag import Tag
from gateway.config.tags.repeat import REPEAT_SCHEMA
from gateway.config.tags.virtual import VirtualDevice, VirtualTag
from gateway.config.values import DURATION_SCHEMA
from gateway.core.feature import Collection

_T = TypeVar("_T")
_FIRST_UPLINK: Final = "mqtt"
_TEXT: Final = Shape(types=("string",))
_REPEAT: Final = FormHints(
    common=("count", "stride", "first", "over"),
    labels={
        "count": "Number of tags",
        "stride": "Address step",
        "first": "First number",
        "over": "Step through",
    },
    choices={"over": {"at": "addresses", "bit": "bits"}},
    help={"over": ""},
)


class Forms(msgspec.Struct, frozen=True, kw_only=True):
    """The descriptions of all forms."""

    sections: dict[str, Shape]  # by top-level key
    groups: dict[str, Group]
    collections: tuple[Collection, ...]
    errors: tuple[str, ...]  # the plug-ins that have no form, each with the reason
    time_zones: tuple[str, ...] = ()
    starter_name: str = STARTER_NAME  # forms ask for a name while the gateway has this one
    needs: dict[str, str] = {}  # by driver: what must be installed before its links run


def describe_forms(kinds: Kinds) -> Forms:
    """Return the forms. This imports the models of every plug-in."""
    return _Builder(kinds).build()


class _Builder:
    def __init__(self, kinds: Kinds) -> None:
        self._kinds: Final = kinds
        self._shapes: Final = Shapes()
        self._errors: Final[list[str]] = []

    def build(self) -> Forms:
        shapes, drivers = self._shapes, list(self._kinds.drivers)
        devices = self._each("driver", drivers, self._device)
        scan = shapes.shape({"anyOf": [DURATION_SCHEMA, {"const": "continuous"}]}, {})
        uplinks = self._each("uplink", self._kinds.uplinks, self._uplink)
        uplinks = tuple(sorted(uplinks, key=self._uplink_rank))
        sections = {
            "gateway": self._of(GatewaySection),
            "links": Shape(values=Shape(variants=self._each("driver", drivers, self._links))),
            "devices": Shape(values=Shape(variants=(*devices, self._virtual_device()))),
            "uplinks": Shape(values=Shape(variants=uplinks)),
            "expose": Shape(items=Shape(variants=self._each("driver", drivers, self._exposure))),
            "publish": Shape(items=self._of(Publish)),
            "commands": Shape(items=self._of(Commands)),
            "scan": Shape(values=replace(scan, variants=self._of(ScanSection).variants)),
            "journal": self._of(JournalSection),
        }
        paths = {collection.path[0] for collection in collections()}
        for section, model in section_models()[0]:
            if section.key in paths:
                for shape in self._guarded(f"section {section.key}", partial(self._section, section, model)):
                    sections[section.key] = shape
        return Forms(
            sections=sections,
            groups=shapes.groups,
            collections=tuple(collection for collection in collections() if collection.path[0] in sections),
            errors=tuple(dict.fromkeys(self._errors)),
            needs=dict(need for driver in drivers for need in self._needs(driver)),
            time_zones=tuple(sorted(available_timezones() - {"localtime", "Factory"})),
        )

    def _needs(self, driver: str) -> Iterator[tuple[str, str]]:
        """Yield the driver and what it needs, if a link with the default settings would be skipped."""
        try:
            missing = self._kinds.drivers[driver].link.model_construct().lacks()
        except Exception:  # noqa: BLE001 - it depends on a required key, or `errors` names the broken driver
            return
        if missing is not None:
            yield driver, missing[1]

    def _uplink_rank(self, variant: Variant) -> tuple[bool, bool]:
        """Return the sort key of a kind. The form starts with the first; those without settings come last."""
        return variant.fixed["kind"] != _FIRST_UPLINK, not self._shapes.groups[variant.group].fields

    def _of(self, model: type[Model]) -> Shape:
        return Shape(variants=(self._shapes.variant(model),))

    def _guarded(self, plugin: str, describe: Callable[[], Iterable[_T]]) -> list[_T]:
        try:
            return list(describe())
        except Exception as error:  # noqa: BLE001 - it is reported, and the other plug-ins keep their forms
            self._errors.append(f"{plugin} has no form: {type(error).__name__}: {error}")
            return []

    def _each(
        self, noun: str, names: Iterable[str], describe: Callable[[str], Iterable[Variant]]
    ) -> tuple[Variant, ...]:
        return tuple(
            variant for name in names for variant in self._guarded(f"{noun} {name}", partial(describe, name))
        )

    def _links(self, driver: str) -> Iterator[Variant]:
        models, variant = self._kinds.drivers[driver], self._shapes.variant
        yield variant(models.link, name=driver, fixed={"driver": driver}, kind=LINKS.kind)
        if models.server is not None:
            fixed = {"driver": driver, "role": models.server.role}
            yield variant(models.server.link, name=driver, fixed=fixed, kind=SERVERS.kind)

    def _device(self, driver: str) -> Iterator[Variant]:
        models = self._kinds.drivers[driver]
        device = self._shapes.variant(models.device, driver=driver)
        tag = replace(self._tag(models.tag), title="Read from the device")
        yield self._shapes.extend(self._with_tags(device, tag), *self._defaults(tag, hints_of(models.tag)))

    def _defaults(self, tag: Variant, hints: FormHints) -> Iterator[FormField]:
        """Yield the field with which a device sets keys for all its tags, if there are such keys."""
        fields = [
            replace(
                field,
                help="For all tags that do not have their own."
                + (f" Default: as in the template, or {field.default}." if field.default else ""),
                default=None,  # the template that the user chooses may have another
                is_common=True,
                is_required=False,
                section="",
                shown_if=(),
                hidden_if=(),
            )
            for field in self._shapes.groups[tag.group].fields
            if field.key in hints.device_defaults and not field.is_unlisted
        ]
        if fields:
            shape = self._shapes.mapping(*fields)
            yield FormField(key="defaults", label="Defaults", shape=shape, is_common=True, is_lifted=True)

    def _virtual_device(self) -> Variant:
        return self._with_tags(self._shapes.variant(VirtualDevice), None)

    def _tag(self, model: type[Tag]) -> Variant:
        repeat = FormField(
            key="repeat",
            label="Repeat",
            help="Creates a numbered series of tags. Put `{n}` in the name.",
            section="Series of tags",
            shape=replace(self._shapes.shape(REPEAT_SCHEMA, {}, (_REPEAT,)), is_optional=True),
        )
        return self._shapes.extend(self._shapes.variant(model), repeat)

    def _with_tags(self, device: Variant, tag: Variant | None) -> Variant:
        """Add the keys that the loader handles before it validates a device."""
        tags = Shape(values=Shape(variants=(*([] if tag is None else [tag]), self._tag(VirtualTag))))
        return self._shapes.extend(
            device,
            FormField(key="tags", label="Tags", shape=tags, is_hidden=True),
            FormField(
                key="use",
                label="Template or map",
                help="Supplies the tags and settings of a known type of device.",
                shape=_TEXT,
                refers=("template", "device map"),
                is_common=True,
            ),
        )

    def _exposure(self, driver: str) -> Iterator[Variant]:
        server = self._kinds.drivers[driver].server
        if server is not None:
            points = FormField(
                key="points",
                label="Tags",
                help="Each as device/tag. `*` is a wildcard; matching tags are one address step apart.",
                columns=("device/tag", ""),
                shape=Shape(values=self._of(server.point)),
                is_required=True,
                is_common=True,
                initial={"*/*": {}},
            )
            yield self._shapes.extend(self._shapes.variant(server.exposure, driver=driver), points)

    def _uplink(self, kind: str) -> Iterator[Variant]:
        model = self._kinds.uplinks[kind]
        keys = model.model_construct().rule_keys("publish")
        rule_keys = None if keys is None else tuple(sorted(keys))
        yield self._shapes.variant(
            model,
            name=kind,
            fixed={"kind": kind},
            rule_keys=rule_keys,
            rule_initial=dict(model.initial_rule),
            url_schemes=model.url_schemes,
        )

    def _section(self, section: DeclaredSection, model: type[Model]) -> Iterator[Shape]:
        variant = self._shapes.variant(model)
        for key, mark in driver_endpoint_fields(model).items():

            def endpoint(driver: str, end: str = mark.end) -> Iterator[Variant]:
                if (endpoint_model := getattr(self._kinds.documents[driver], end)) is not None:
                    yield self._shapes.variant(endpoint_model, name=driver, fixed={"driver": driver})

            entries = Shape(values=Shape(variants=self._each("driver", self._kinds.documents, endpoint)))
            variant = self._shapes.extend(
                variant, FormField(key=key, label=key, shape=entries, is_hidden=True)
            )
        shape = Shape(variants=(variant,))
        yield Shape(items=shape) if section.declared.list_of else shape
