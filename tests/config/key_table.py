"""Tables of keys for the manual, made from the models: key, default, what it is."""

from __future__ import annotations

from typing import Any, Final

from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from gateway.config.model import Model

_REQUIRED: Final = "required"


def key_table(model: type[Model], *, known: tuple[type[Model], ...] = ()) -> str:
    """A Markdown table of the keys of a model, in the order of the model.

    Keys that the model has unchanged from one of `known` are left out: they have a table of their own.
    """
    bases = [base for base in known if base is not model and issubclass(model, base)]
    lines = ["| key | default | what it is |", "|---|---|---|"]
    for name, field in model.model_fields.items():
        if any(_is_same(field, base.model_fields.get(name)) for base in bases):
            continue
        meaning = (field.description or "").replace("|", "\\|")
        lines.append(f"| `{field.alias or name}` | {_default(field)} | {meaning} |")
    return "\n".join(lines) + "\n"


def _is_same(field: FieldInfo, shared: FieldInfo | None) -> bool:
    return shared is not None and (field.description, _default(field)) == (
        shared.description,
        _default(shared),
    )


def _default(field: FieldInfo) -> str:
    if field.is_required():
        return _REQUIRED
    if field.default is PydanticUndefined or field.default in (None, "", ()):
        return ""
    return f"`{_text(field.default)}`"


def _text(value: Any) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, tuple):
        return ", ".join(str(item) for item in value)
    return str(value)
