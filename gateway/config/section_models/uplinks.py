"""The base model of uplinks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import ClassVar

from pydantic import Field

from gateway.config.keys.allowance import Allowance
from gateway.config.keys.publish import Publish
from gateway.config.keys.slow_lines import Budget
from gateway.config.model import UID_DESCRIPTION, Model, Name
from gateway.config.values import HostPort
from gateway.core.errors import Problem


class UplinkModel(Model):
    """The keys that uplinks of all kinds share."""

    takes_documents: ClassVar[bool] = False
    """Whether the uplink can be the destination of a document route: see
    `gateway.pipeline.flow.uplink.TakesDocuments`.
    """

    retains_messages: ClassVar[bool] = False
    """Whether the uplink implements `gateway.pipeline.flow.uplink.RetainsMessages`."""

    makes_documents: ClassVar[str] = ""
    """The document type that the uplink's incoming messages are converted to, or empty if none."""

    takes_commands: ClassVar[bool] = True
    """Whether the uplink receives messages, so that `commands` rules can name it."""

    has_exclusive_topics: ClassVar[bool] = True
    """Whether two rules that publish to the same topic conflict, as they do at an MQTT broker."""

    alarm_topic: ClassVar[str] = ""
    """The default topic of `alarms: publish` rules. If set, the uplink takes alarms despite `rule_keys`."""

    initial_rule: ClassVar[tuple[tuple[str, str], ...]] = ()
    """(key, value) pairs that the console proposes for a new uplink's publish rule, instead of MQTT's."""

    url_schemes: ClassVar[tuple[str, ...]] = ()
    """All schemes that the key `url` accepts. The console selects the kind of a new uplink by them."""

    kind: str = Field(description="The kind of the uplink.")
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    def can_be_displaced(self) -> bool:
        """As `Link.can_be_displaced`."""
        return False

    def tcp_peers(self) -> tuple[HostPort, ...]:
        """As `Link.tcp_peers`."""
        return ()

    @property
    def batch_interval_s(self) -> float | None:
        """The time between two requests if values are sent in batches, or None for single messages."""
        return None

    @property
    def shares(self) -> Mapping[str, float]:
        """Traffic classes and their shares of the bandwidth, in percent."""
        return {}

    @property
    def data_budget(self) -> Budget | None:
        """The uplink's data volume budget, if any."""
        return None

    @property
    def statuses_per_s(self) -> float:
        """The number of status messages that the uplink itself sends per second."""
        return 0.0

    @property
    def command_ping_s(self) -> float:
        """The silence after which an uplink with a command rule pings its receiver; 0 if it does not."""
        return 0.0

    def allowances(self) -> Iterable[Allowance]:
        """Return the quantities that the receiver counts, for `gateway plan`."""
        return ()

    def broker(self) -> str | None:
        """Return an identifier of the broker, equal for uplinks to the same broker, or None if there is no
        broker.
        """
        return None

    def topics(self) -> Iterable[tuple[str, str]]:
        """Return (key, topic template) for each topic to which the uplink itself publishes."""
        return ()

    # used by subclasses
    def listeners_problems(self, is_local: Callable[[str], bool]) -> Iterable[Problem]:  # noqa: ARG002
        """Return problems about secrets sent unencrypted.

        `is_local(host)` returns whether a host is this machine.
        """
        return ()

    # used by subclasses
    def topic_problem(self, topic: str, purpose: str) -> tuple[str, str] | None:  # noqa: ARG002
        """Return (found, expected) texts if the broker does not accept a topic.

        `purpose` is as in `Rules`.
        """
        return None

    # used by subclasses
    def identity_problem(self, topic: str, gateway: str, site: str) -> tuple[str, str] | None:  # noqa: ARG002
        """Return (found, expected) texts if the broker reserves a topic for another client."""
        return None

    def limit_warnings(self, gateway: str, site: str) -> Iterable[Problem]:  # noqa: ARG002 - for subclasses
        """Return warnings about settings that exceed the receiver's documented limits."""
        return ()

    def is_inbox(self, topic: str) -> bool:  # noqa: ARG002 - used by subclasses
        """Return whether the broker takes all kinds of messages on this topic, and delivers none from it."""
        return False

    @property
    def restricts_topics(self) -> bool:
        """Whether `topic_problem` can report a problem. If not, it need not be called for every tag."""
        return type(self).topic_problem is not UplinkModel.topic_problem

    @property
    def are_limits_sure(self) -> bool:
        """Whether a topic reported by `topic_problem` is an error rather than a warning."""
        return True

    @property
    def subscriptions_max(self) -> int | None:
        """The maximum number of command topics that the broker allows."""
        return None

    def rule_keys(self, section: str) -> frozenset[str] | None:  # noqa: ARG002 - used by subclasses
        """Return the keys allowed in a `publish` or `commands` rule if the protocol fixes the others, or None
        to allow all.

        In a rule without a topic, `rename` applies only to tag names.
        """
        return None

    def complete_rule(self, written: Mapping[str, object]) -> Mapping[str, object]:
        """Return a `publish` rule, given as in the file and not yet validated, with this uplink's defaults.

        A rule that gets a `topic` here has messages in its payload format, like a rule for MQTT.
        """
        return written

    def rule_problems(self, rule: Publish) -> Iterable[Problem]:  # noqa: ARG002 - used by subclasses
        """Return this uplink's problems with a valid `publish` rule, with paths relative to the rule."""
        return ()
