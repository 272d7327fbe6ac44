"""The configuration models of devices that a plug-in file reads."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Annotated, ClassVar, Final

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.kinds import DriverModels
from gateway.config.models import Device, Link
from gateway.config.plugin_files.names import FileName, FunctionRole, PluginFunction
from gateway.config.tag import Tag
from gateway.config.values import Duration
from gateway.core.errors import Problem
from gateway.kit.messages.models import FieldPath, MessageTag


class PythonLink(Link):
    """The process of one plug-in file. Its devices take turns."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Python file", common=("plugin", "timeout"), labels={"plugin": "Plug-in file"}
    )

    plugin: FileName = Field(description="Name of the file in the plug-in directory, without `.py`.")
    timeout_ns: Annotated[int, Duration("100ms", "5m")] = Field(
        "5s",
        alias="timeout",
        validate_default=True,
        description="Time limit for a call of `read` or `write`.",
    )

    def function(self, role: FunctionRole) -> PluginFunction:
        """Return the file's `read` or `write`."""
        return PluginFunction(role, self.plugin, role.value)

    def plugin_functions(self) -> Iterable[tuple[str, PluginFunction]]:
        return [("plugin", self.function(FunctionRole.READ))]

    def peer(self) -> str:
        return f"{self.plugin}.py"

    def write_timeout_ns(self, device: Device, tag: Tag) -> int:  # noqa: ARG002 - the same for all
        return self.timeout_ns


class PythonDevice(Device):
    """A device whose fields `read` returns."""

    form_hints: ClassVar[FormHints] = FormHints(common=("settings",))

    settings: dict[str, bool | int | float | str] = Field(
        default_factory=dict, description="Keyword arguments for `read` and `write`: `{address: 0x76}`."
    )

    def field_address(self) -> str:
        return json.dumps(self.settings, sort_keys=True) if self.settings else ""


class PythonTag(MessageTag):
    """A field in the result of `read`."""

    is_message_field: ClassVar[bool] = False
    form_hints: ClassVar[FormHints] = FormHints(
        examples={"at": "temperature"}, hidden=("stale_after", "required")
    )

    at: FieldPath = Field(
        description="Path of the field in the result of `read`. `write` gets it as `field`."
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for key, value in (("stale_after", self.stale_after_ns), ("required", self.required)):
            if value:
                yield Problem((key,), f"{key} on a polled tag", f"no {key}")
        if self.type == "structure" and self.write is not None:
            yield Problem(("write",), "write on a structure tag", "a tag for each field that is written")


MODELS: Final = DriverModels(link=PythonLink, device=PythonDevice, tag=PythonTag)
