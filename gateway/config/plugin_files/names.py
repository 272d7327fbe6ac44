"""How a configuration names the functions of plug-in files, and where those files are."""

from __future__ import annotations

import enum
import os
import re
from pathlib import Path
from typing import Annotated, Final, NamedTuple

from pydantic import AfterValidator

from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

DEFAULT_DIRECTORY: Final = Path("/usr/local/lib/edge-gateway/plugins")  # read-only in every shipped unit
LIBRARIES: Final = "lib"
FILE_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_-]*")


class FunctionRole(enum.StrEnum):
    """The purpose of a function. The first two are declared by their names, the others by a decorator."""

    READ = "read"
    WRITE = "write"
    DECODER = "decoder"
    STEP = "step"


class PluginFunction(NamedTuple):
    """A function of a plug-in file. `file` is without its suffix."""

    role: FunctionRole
    file: str
    name: str

    @classmethod
    def parse(cls, role: FunctionRole, text: str) -> PluginFunction:
        """Return the function that a `FunctionName` refers to."""
        file, _, name = text.partition(".")
        return cls(role, file, name)

    def __str__(self) -> str:
        return f"{self.file}.{self.name}"


def plugin_directory() -> Path:
    """Return the directory of the plug-in files. No configuration can change it."""
    return Path(os.environ.get("GATEWAY_PLUGINS") or DEFAULT_DIRECTORY).absolute()


def has_plugin_directory() -> bool:
    """Return whether a directory was named, or the default one exists."""
    return bool(os.environ.get("GATEWAY_PLUGINS")) or os.access(DEFAULT_DIRECTORY, os.F_OK)


def _file_name(text: str) -> str:
    if not FILE_NAME.fullmatch(text):
        raise fault(format_value(text), "the name of a file in the plug-in directory, without .py")
    return text


def _function_name(text: str) -> str:
    file, _, name = text.partition(".")
    if not (FILE_NAME.fullmatch(file) and name.isidentifier()) or name == "py":
        raise fault(format_value(text), "FILE.FUNCTION, such as lab.fix for the function fix in lab.py")
    return text


FileName = Annotated[str, AfterValidator(_file_name)]
FunctionName = Annotated[str, AfterValidator(_function_name)]
