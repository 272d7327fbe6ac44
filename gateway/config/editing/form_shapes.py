"""Reduces the JSON Schema of a model to the few shapes that the console's forms render."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

import msgspec
from msgspec.structs import replace
from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from gateway.config.form_help import form_help, manual_page
from gateway.config.form_hints import LINK_OVERRIDES, FormHints, hints_of
from gateway.config.form_vocabulary import OTHER, STANDARD, default_label, group_titles
from gateway.config.model import Model
from gateway.config.secret_marks import KEYWORD, Secret
from gateway.config.secrets.secret_fields import fields_of
from gateway.config.values import BYTES, DURATION_SCHEMA, NANOSECONDS, FileRef

_MODEL: Final = "x-model"
_SHORT_FORM: Final = 6  # a model without hints shows all its keys if it has no more than this
_OWN_KEYS_SHOWN: Final = 3  # otherwise it shows this many of the keys that it adds to its base class
_SCALARS: Final = ("boolean", "integer", "number", "string")


class Variant(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One of the models that a mapping may follow."""

    group: str  # a key of `Shapes.groups`
    title: str = ""
    fixed: Mapping[str, str] = {}  # the values that select it, such as `driver`
    driver: str = ""  # it applies only to entries on a link of this driver
    kind: str = ""  # the `Collection` to which such entries belong, if several share a path
    rule_keys: tuple[str, ...] | None = None  # of an uplink: the keys that its publish rules may have
    rule_initial: Mapping[str, str] = {}  # of an uplink: replaces initial values of a new publish rule
    url_schemes: tuple[str, ...] = ()  # of an uplink: the schemes that its `url` accepts


class Shape(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The values that a key accepts. If several parts are set, each is an alternative."""

    types: tuple[str, ...] = ()  # JSON Schema types of a value that is typed freely
    choices: tuple[Any, ...] = ()
    title: str = ""  # of the typed value or choice, among the alternatives
    units: tuple[str, ...] = ()  # of a duration or a size
    is_secret: bool = False  # it names a secret file
    is_file: bool = False  # it names another file, or a list of them, which the form can upload
    inline_secret: str = ""  # the `x-secret` of a value that is written to the YAML: value, url or entries
    items: Shape | None = None  # a list
    length: int = 0  # of the list, if it is fixed
    values: Shape | None = None  # a mapping with free keys
    variants: tuple[Variant, ...] = ()  # a mapping with known keys
    is_short: bool = False  # `variants` are offered only for a value that follows one
    is_free: bool = False  # any data
    is_optional: bool = False  # leaving it out differs from an empty mapping
    is_literal: bool = False  # a text that keeps its spaces, and may be empty
    is_ordered: bool = False  # a list of steps, which are numbered and can be moved


class FormField(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One key of a model."""

    key: str
    label: str
    shape: Shape
    help: str = ""
    manual: str = ""  # the page of the manual that the help links to
    is_required: bool = False
    is_common: bool = False
    is_action: bool = False  # exactly one of the group's actions is written
    is_hidden: bool = False  # it is edited elsewhere, like the tags of a device
    default: Any = None
    initial: Any = None
    example: str = ""
    refers: tuple[str, ...] = ()
    shown_if: tuple[str, ...] = ()
    hidden_if: tuple[str, ...] = ()
    section: str = ""  # the title of its folded group, unless it is common
    choice_labels: Mapping[str, str] = {}
    columns: tuple[str, ...] = ()
    is_unlisted: bool = False  # it is shown only if the entry has it
    is_override: bool = False  # it replaces a setting of the device's link
    is_lifted: bool = False  # the fields of this mapping appear among those of its parent


class Group(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of a model, with the common ones first."""

    about: str
    fields: tuple[FormField, ...]


def _recording_generator(models: dict[str, type[BaseModel]]) -> type[GenerateJsonSchema]:
    """Return a schema generator that marks the schema of each model with its key in `models`."""

    class Generator(GenerateJsonSchema):
        def model_schema(self, schema: core_schema.ModelSchema) -> JsonSchemaValue:
            model = schema["cls"]
            key = str(id(model))  # plug-ins may have models of the same name
            models[key] = model
            return {**super().model_schema(schema), _MODEL: key}

        def encode_default(self, dft: Any) -> Any:
            # pydantic would build a serialiser for each of these
            return dft if dft is None or type(dft) in {bool, int, str} else super().encode_default(dft)

    return Generator


class Shapes:
    """Converts models to groups of fields. Each group is stored once, under a short name."""

    def __init__(self) -> None:
        self.groups: Final[dict[str, Group]] = {}
        self._names: Final[dict[str, str]] = {}
        self._models: Final[dict[str, type[BaseModel]]] = {}
        self._variants: Final[dict[type[Model], Variant]] = {}
        self._generator: Final = _recording_generator(self._models)

    def variant(self, model: type[Model], *, name: str = "", **more: Any) -> Variant:
        """Return the variant for a model, and add its group. `name` is its title unless a hint gives one."""
        if model not in self._variants:
            schema = model.model_json_schema(by_alias=True, schema_generator=self._generator)
            (self._variants[model],) = self.shape(schema, schema.get("$defs", {})).variants
        return replace(self._variants[model], title=hints_of(model).title or name, **more)

    def extend(self, variant: Variant, *fields: FormField) -> Variant:
        """Return a variant whose group also has these fields. They replace those with the same keys."""
        group, keys = self.groups[variant.group], {field.key for field in fields}
        kept = [field for field in group.fields if field.key not in keys]
        name = self._name(f"{variant.group}+{len(self.groups)}")
        self.groups[name] = replace(group, fields=(*kept, *fields))
        return replace(variant, group=name)

    def mapping(self, *fields: FormField) -> Shape:
        """Return the shape of a mapping with these fields."""
        name = self._name(f"+{len(self.groups)}")
        self.groups[name] = Group(about="", fields=fields)
        return Shape(variants=(Variant(group=name),))

    def shape(
        self, schema: Mapping[str, Any], definitions: Mapping[str, Any], parts: tuple[FormHints, ...] = ()
    ) -> Shape:
        """Return the shape of a schema. `definitions` is the `$defs` of its root; see `FormHints.parts`."""
        shape = Shape(title=next((part.title for part in parts if not part.common), ""))
        for option in _options(schema, definitions):
            shape = self._add(shape, option, definitions, parts)
            if (mark := option.get(KEYWORD) or schema.get(KEYWORD)) and mark != "file":
                shape = replace(shape, inline_secret=mark)
        if shape.items is not None and not shape.inline_secret:  # a list of scalars has only one input
            shape = replace(shape, inline_secret=shape.items.inline_secret)
        return shape

    def _add(
        self,
        shape: Shape,
        option: Mapping[str, Any],
        definitions: Mapping[str, Any],
        parts: tuple[FormHints, ...],
    ) -> Shape:
        kind = option.get("type")
        if "const" in option or "enum" in option:
            return replace(shape, choices=(*shape.choices, *option.get("enum", [option.get("const")])))
        if kind == "null":
            return replace(shape, is_optional=True)
        if kind == "boolean":
            return replace(shape, choices=(*shape.choices, True, False))
        if kind in _SCALARS:
            return replace(
                shape,
                types=tuple(dict.fromkeys((*shape.types, kind))),
                units=_units(option.get("pattern", "")) or shape.units,
                is_secret=shape.is_secret or option.get(KEYWORD) == "file",
            )
        if kind == "array":
            items = option.get("items") or {"anyOf": option.get("prefixItems") or [{}]}
            length = option["minItems"] if option.get("minItems", 0) == option.get("maxItems") else 0
            return replace(shape, items=self.shape(items, definitions), length=length)
        if "properties" in option:
            hints = next((part for part in parts if {*part.common} == {*option["properties"]}), FormHints())
            variant = Variant(group=self._group(option, definitions, hints), title=hints.title)
            return replace(shape, variants=(*shape.variants, variant))
        if kind == "object":
            values = [*option.get("patternProperties", {}).values(), option.get("additionalProperties")]
            known = next((value for value in values if isinstance(value, dict)), {})
            return replace(shape, values=self.shape(known, definitions))
        return replace(shape, is_free=True)

    def _name(self, identity: str) -> str:
        return self._names.setdefault(identity, f"g{len(self._names)}")

    def _group(self, schema: Mapping[str, Any], definitions: Mapping[str, Any], hints: FormHints) -> str:
        identity = schema.get(_MODEL) or repr((schema, hints))
        is_known = identity in self._names  # also while it is being converted, if it refers to itself
        name = self._name(identity)
        if not is_known:
            model = self._models.get(identity)
            hints = hints if model is None else hints_of(model)
            properties = {key: value for key, value in schema["properties"].items() if "const" not in value}
            required = schema.get("required", ())
            common = _common_keys(properties, required, model)
            titles = group_titles(hints)
            fields = [
                self._field(key, properties[key], definitions, hints)
                for key in dict.fromkeys((*common, *titles, *properties))
                if key in properties
            ]
            if model is not None:
                fields = [_with_mark(field, model) for field in fields]
            self.groups[name] = Group(
                about=" ".join(schema.get("description", "").partition("\n\n")[0].split()),
                fields=tuple(
                    replace(
                        field,
                        is_required=field.key in required,
                        is_common=field.key in common,
                        help=hints.help[field.key] if field.key in hints.help else _help(field, fields),
                        manual=manual_page(field.help),
                        section="" if field.key in common else titles.get(field.key, OTHER),
                        is_override=titles.get(field.key) == LINK_OVERRIDES,
                    )
                    for field in fields
                ),
            )
        return name

    def _field(
        self, key: str, schema: Mapping[str, Any], definitions: Mapping[str, Any], hints: FormHints
    ) -> FormField:
        shape = self.shape(schema, definitions, hints.parts.get(key, ()))
        if key in hints.literal:
            values = shape.values and replace(shape.values, is_literal=True)
            shape = replace(shape, values=values, is_literal=values is None)
        shape = replace(shape, is_ordered=key in hints.ordered, is_short=key in hints.short)
        about = self.groups.get(shape.variants[0].group) if shape.variants else None
        return FormField(
            key=key,
            label=hints.labels.get(key) or default_label(key, is_secret=shape.is_secret),
            shape=shape,
            help=schema.get("description") or ("" if about is None else about.about),
            is_action=key in hints.actions,
            default=schema.get("default"),
            initial=hints.initial.get(key),
            example=hints.examples.get(key, ""),
            refers=hints.refers.get(key, STANDARD.refers.get(key, ())),
            shown_if=hints.shown_if.get(key, ()),
            hidden_if=hints.hidden_if.get(key, ()),
            choice_labels=hints.choices.get(key, {}),
            columns=hints.columns.get(key, ()),
            is_unlisted=key in (*hints.hidden, *STANDARD.hidden),
        )


def _help(field: FormField, fields: Collection[FormField]) -> str:
    labels = {other.key: other.label for other in fields if other is not field}
    return form_help(
        field.help, labels, has_rows=field.shape.values is not None, is_secret=field.shape.is_secret
    )


def _with_mark(field: FormField, model: type[BaseModel]) -> FormField:
    """Mark what the schema does not show: a file, or a secret only by its name, such as `password`."""
    declared = fields_of(model).get(field.key)
    if declared is None:
        return field
    if FileRef() in (declared.mark, declared.entries and declared.entries.mark):
        return replace(field, shape=replace(field.shape, is_file=True))
    if not isinstance(declared.mark, Secret):
        return field
    return replace(field, shape=replace(field.shape, inline_secret=Secret.kind))


def _options(schema: Mapping[str, Any], definitions: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the alternatives of a schema, each with references resolved and at most one type."""
    if "$ref" in schema:
        yield from _options(definitions[schema["$ref"].rpartition("/")[2]], definitions)
    elif alternatives := schema.get("anyOf") or schema.get("oneOf"):
        for alternative in alternatives:
            yield from _options(alternative, definitions)
    elif isinstance(schema.get("type"), list):
        yield from ({**schema, "type": kind} for kind in schema["type"])
    else:
        yield schema


def _units(pattern: str) -> tuple[str, ...]:
    if pattern == DURATION_SCHEMA["pattern"]:
        return tuple(unit for unit in NANOSECONDS if unit != "us")
    return ("kB", "MB", "GB") if "|".join(BYTES) in pattern else ()


def _common_keys(
    keys: Collection[str], required: Collection[str], model: type[BaseModel] | None
) -> list[str]:
    """Return the keys that a form shows first: the hinted and the required ones, and else a model's own."""
    hinted = () if model is None else hints_of(model).common
    if not hinted and len(keys) <= _SHORT_FORM:
        return list(keys)
    own: list[str] = []
    if model is not None and "form_hints" not in vars(model):
        inherited = {name for base in model.__bases__ for name in getattr(base, "model_fields", ())}
        own = [field.alias or name for name, field in model.model_fields.items() if name not in inherited]
    unhinted = [key for key in keys if key in required and key not in hinted]
    return [key for key in dict.fromkeys((*unhinted, *own[:_OWN_KEYS_SHOWN], *hinted)) if key in keys]
