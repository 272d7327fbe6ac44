"""What the gateway's own HTTP service answers too, described for those who write programs.

Parameters are judged by who answers: the structs here only say what there is.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Final, Literal

import msgspec

from gateway.api.management.questions import HistoryRowsQuery, about
from gateway.api.management.status_routes import StatusRoutes
from gateway.api.request import Answer, Listener, Refused, Request
from gateway.api.route import Route
from gateway.cluster.api import Applied
from gateway.core.role import Role
from gateway.features.alarms.api import AlarmList, AlarmsDone
from gateway.features.explain.api import Explanation
from gateway.pipeline.views.history import HistoryAnswer
from gateway.pipeline.views.interventions import InterventionList
from gateway.pipeline.views.source import ClusterView, Status


class ExplainQuery(msgspec.Struct, frozen=True, kw_only=True):
    """At most one of the last three."""

    tag: Annotated[str, about("device/tag")]
    raw: Annotated[str, about("Bytes of the device as hexadecimal digits, instead of those it has.")] = ""
    value: Annotated[str, about("A value, instead of the one there is.")] = ""
    write: Annotated[str, about("A value to be written: nothing is.")] = ""


class InterventionBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is to hold of a tag."""

    do: Literal["substitute", "block", "inhibit"]
    value: Annotated[Any, about("With `substitute`.")] = None
    why: str = ""
    duration: Annotated[str, about("`8h`. Default: until somebody lets go.")] = msgspec.field(
        default="", name="for"
    )


class AlarmBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is to be done about alarms."""

    do: Literal["acknowledge", "confirm", "comment", "shelve", "unshelve", "out-of-service", "in-service"]
    name: Annotated[list[str], about("`tank/level:high`; `*` stands for any text.")]
    why: Annotated[str, about("A comment. Shelving needs one.")] = ""
    duration: Annotated[str, about("How long, with `shelve`: `8h`.")] = msgspec.field(default="", name="for")
    sequence: Annotated[
        int | None, about("That of the alarm as you saw it: one that came again since is not changed.")
    ] = None


class ClusterBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is to be done about the cluster."""

    do: Literal["transfer", "remove", "snapshot"]
    member: Annotated[int, about("Who is to lead, or to leave.")] = 0


_TAG: Final = "/interventions/{device}/{tag}"


def handed_on(status: StatusRoutes, *, has_cluster: Callable[[], bool]) -> tuple[Route, ...]:
    """All of them. `has_cluster()`: whether the configuration has one, or a copy of its store."""
    ask_cluster = status.at("/v1/cluster")

    async def cluster(request: Request) -> Answer:
        if not has_cluster():
            raise Refused(
                404, "this gateway is in no cluster: `cluster:` in the configuration makes it a member"
            )
        return await ask_cluster(request)

    return (
        Route(
            method="GET",
            path="/status",
            role=Role.VIEWER,
            handle=status.at("/v1/status"),
            summary="The gateway at a glance.",
            gives=Status,
        ),
        Route(
            method="GET",
            path="/history/rows",
            role=Role.VIEWER,
            served=Listener.API | Listener.APPLICATION,
            handle=status.at("/v1/history"),
            summary="Past values one by one, or aggregates, in pages.",
            query=HistoryRowsQuery,
            gives=HistoryAnswer,
        ),
        Route(
            method="GET",
            path="/explain",
            role=Role.VIEWER,
            handle=status.at("/v1/explain"),
            summary="A value's way.",
            query=ExplainQuery,
            gives=Explanation,
        ),
        Route(
            method="GET",
            path="/interventions",
            role=Role.VIEWER,
            handle=status.at("/v1/interventions"),
            summary="What people did to tags.",
            gives=InterventionList,
        ),
        Route(
            method="PUT",
            path=_TAG,
            role=Role.OPERATOR,
            handle=status.at(f"/v1{_TAG}"),
            summary="Substitute a value, take a tag out of service, or inhibit its commands.",
            body=InterventionBody,
            gives=InterventionList,
        ),
        Route(
            method="DELETE",
            path=_TAG,
            role=Role.OPERATOR,
            handle=status.at(f"/v1{_TAG}"),
            summary="Let go of a tag.",
            gives=InterventionList,
        ),
        Route(
            method="GET",
            path="/cluster",
            role=Role.VIEWER,
            handle=cluster,
            summary="Members of the cluster, and who leads.",
            gives=ClusterView,
        ),
        Route(
            method="PUT",
            path="/cluster",
            role=Role.ENGINEER,
            handle=cluster,
            summary="Hand the lead over, or take a member out.",
            body=ClusterBody,
            gives=Applied,
        ),
        Route(
            method="GET",
            path="/alarms",
            role=Role.VIEWER,
            handle=status.at("/v1/alarms"),
            summary="The list of alarms.",
            gives=AlarmList,
        ),
        Route(
            method="PUT",
            path="/alarms",
            role=Role.OPERATOR,
            handle=status.at("/v1/alarms"),
            summary="Acknowledge, confirm, shelve or comment alarms, or take them out of service.",
            body=AlarmBody,
            gives=AlarmsDone,
        ),
    )
