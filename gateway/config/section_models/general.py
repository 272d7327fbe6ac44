"""Models of the sections `gateway`, `http` and `scan`."""

from __future__ import annotations

from typing import Annotated, ClassVar
from zoneinfo import ZoneInfo

from pydantic import BeforeValidator, Field

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Patterns
from gateway.config.model import Attributes, Model, Name
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, FileRef, Host, HostPort, fault


def _zone_name(value: object) -> str:
    text = value if isinstance(value, str) else ""
    try:
        ZoneInfo(text)
    except (OSError, ValueError):  # ZoneInfoNotFoundError is a KeyError
        raise fault(format_value(value), "a time zone such as Europe/Berlin") from None
    except KeyError:
        raise fault(
            format_value(value), "a time zone that is installed on this machine, such as Europe/Berlin"
        ) from None
    return text


TimeZone = Annotated[str, BeforeValidator(_zone_name)]


class GatewaySection(Model):
    """Name and site of this gateway."""

    form_hints: ClassVar[FormHints] = form_layouts.GATEWAY

    name: Name = Field(
        description="Name of this gateway: `{gateway}` in topics, and part of the identity of every message."
    )
    site: Name | None = Field(None, description="Name of the site; `{site}` in topics.")
    time_zone: TimeZone | None = Field(
        None,
        description="Time zone for day and month boundaries, such as Europe/Berlin. Default: the system's "
        "time zone.",
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`. They apply to everything in this gateway.",
    )


class HttpCaller(Model):
    """A program that may send commands over HTTP."""

    token_file: Annotated[str, FileRef(secret=True)] = Field(
        description="File that contains the program's authentication token, such as the output of `openssl "
        "rand -hex 32`."
    )
    match: Patterns = Field(
        ("*/*",), description="Patterns of device/tag. The program may write to the matching writable tags."
    )
    where: dict[str, Patterns] = Field(
        default_factory=dict, description="Attributes that the tags must have, as in `publish`."
    )


class HttpSection(Model):
    """Health, metrics and status over HTTP, and commands."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:8080",
        validate_default=True,
        description="Address and port to listen on; port 0 selects any free port.",
    )
    commands: dict[Name, HttpCaller] = Field(
        default_factory=dict,
        description="Names of the programs that may send commands. Default: none.",
    )


class ScanSection(Model):
    """A scan class. Its short form is only the value of `every`."""

    every_ns: Annotated[int, Duration("10ms", "7d")] = Field(
        alias="every", description="Interval between scans."
    )
    spread: bool = Field(
        False,
        description="Spread the scans of this class's devices evenly over the interval, to even out "
        "the load.",
    )
