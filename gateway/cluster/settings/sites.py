"""The `sites` configuration section: how to reach other sites, and which keys are replicated to them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from pydantic import Field

from gateway.cluster.settings.send_config import SendByClass, SendByLabel
from gateway.cluster.settings.storage import StorageSection
from gateway.config.model import Model, Name
from gateway.config.parsing.scalars import choice
from gateway.config.parsing.tree import to_python
from gateway.config.resolve.reading import SectionReader
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, duration_text
from gateway.core.alarms import ConnectedSites
from gateway.core.clock import NS_PER_S
from gateway.core.errors import PathPart, Problem

SITES_MAX: Final = 16
RULES_MAX: Final = 1000
PORT: Final = 7420
RTO_S_MIN: Final = 30  # the leadership lease plus the time to detect a failure
MS_NS: Final = NS_PER_S // 1000
GATHER_NS: Final = 50 * MS_NS  # how long the site agent collects changes before it sends them
# the same, plus the time for which a `together` group must be unchanged
TOGETHER_NS: Final = GATHER_NS + NS_PER_S
MERGES: Final = ("ask", "newest", "fields", "sum", "set")  # or the name of the site whose value wins
_TOGETHER: Final = re.compile(r"[^{}*]*\{[^{}*/]*\}([^{}*]|\{[^{}*/]*\})*\*")
Urgency: TypeAlias = Literal["urgent", "normal", "bulk"]
Policy: TypeAlias = Literal["cost", "latency", "adaptive", "predictive", "auto_tune", "analyst"]


class SiteLine(Model):
    """One line to another site."""

    addresses: list[Annotated[HostPort, Host(default_port=PORT)]] = Field(
        min_length=1,
        max_length=16,
        description="Addresses of the other site's gateways on this line. If one does not respond, "
        "the next is tried.",
    )
    price: float = Field(0, ge=0, le=1e6, description="Cost per gigabyte. Cheaper lines are used first.")
    budget: float | None = Field(
        None,
        ge=0,
        le=1e9,
        description="Maximum cost of all traffic on this line in 30 days. Beyond it, rules with the policy "
        "`cost` send only urgent changes.",
    )
    round_trip_ns: Annotated[int, Duration(high="1m")] = Field(
        "0s",
        validate_default=True,
        alias="round_trip",
        description="Round-trip time of this line. An `rpo` must allow for it.",
    )
    bytes_per_s: Annotated[int, Size("1B")] | None = Field(
        None,
        alias="per_second",
        description="Bandwidth of this line per second, such as 250kB: see `burst`.",
    )

    def transfer_time_ns(self, size: int) -> int:
        """Return the time in nanoseconds to transfer `size` bytes and receive the acknowledgement."""
        return self.round_trip_ns + (size * NS_PER_S // self.bytes_per_s if self.bytes_per_s else 0)


class OtherSite(Model):
    """Another site, with its own cluster."""

    lines: dict[Name, SiteLine] = Field(min_length=1, description="The lines to this site, by name.")


class SiteRule(Model):
    """A replication rule: which keys are shared with other sites, and how they are sent."""

    match: Text = Field(
        description="The keys: `recipes/*` for all with this prefix, or one key. The first matching rule "
        "applies. Keys without a rule stay at their site."
    )
    at: list[Name] = Field(min_length=1, description="The sites at which these keys may be stored.")
    always_at: list[Name] = Field(
        [],
        max_length=SITES_MAX,
        description="With the policy `adaptive`: the sites that always have a copy. Other sites evict an "
        "unused copy. Default: all sites keep their copies.",
    )
    send: Literal["wait", "later", "never"] = Field(
        "later",
        description="wait: a write is confirmed once another site also has it. later: it is confirmed "
        "without waiting and sent immediately. never: it stays at this site.",
    )
    send_by: SendByLabel | None = Field(
        None,
        description="Selects the send mode by a label of the key: `{label: urgency, wait: [alarm], never: "
        "[private]}`.",
    )
    classify: SendByClass | None = Field(
        None,
        description="Selects the send mode of an unlabelled key by its name and content: see "
        "[Let the content decide](#let-the-content-decide).",
    )
    send_by_analyst: list[Literal["wait", "later", "never"]] = Field(
        [],
        max_length=3,
        description="The send modes that the analyst may choose each hour instead of `send`: see "
        "[Advice](#advice).",
    )
    alone: Literal["refuse", "continue"] = Field(
        "refuse",
        description="What happens with `send: wait` while no other site responds. refuse: writes are "
        "rejected. continue: writes are accepted, with a warning.",
    )
    all_or_none: Literal[True, False, "undo"] = Field(
        False,
        description="true: a write is applied at all sites of the rule or at none, and is rejected while one "
        "of them does not respond. undo: it is applied at one site after another, and rolled back if a later "
        "site rejects it.",
    )
    lead: Text = Field(
        "",
        description="The site that writes these keys. The others hold copies and forward writes to it.",
    )
    commands: bool = Field(
        False,
        description="true: only the site that leads these keys sends commands with `when: leading` to "
        "devices.",
    )
    take_over: Literal["by_hand", "automatic"] = Field(
        "by_hand",
        description="What happens when the leading site is lost. by_hand: run `gateway cluster take-over` "
        "at another site. automatic: another site takes over as soon as the `witness` allows it.",
    )
    witness: Text = Field(
        "", description="With `take_over: automatic`: a third site that confirms which site leads."
    )
    rto_ns: Annotated[int, Duration(high="365d")] = Field(
        "0s",
        validate_default=True,
        alias="rto",
        description="Recovery time objective: how soon another site must write these keys after the leading "
        "site is lost. 0s: no objective.",
    )
    priority: Urgency = Field(
        "normal",
        description="Which changes are sent first on a congested line. No priority is starved.",
    )
    both_changed: Text = Field(
        "ask",
        description="Which value wins if two sites changed the same key independently. ask: each site keeps "
        "its own until an operator decides. Also: newest, fields, sum, set, or the name of a site.",
    )

    together: Text = Field(
        "",
        description="Keys that arrive together at other sites: `recipes/{name}/*` groups the keys with the "
        "same name. Keys of one transaction always arrive together.",
    )

    keep_ns: Annotated[int, Duration(high="36500d")] = Field(
        "0s",
        validate_default=True,
        alias="keep",
        description="How long a written key cannot be deleted or replaced, such as 3650d. 0s: no protection.",
    )
    delete_after_ns: Annotated[int, Duration(high="36500d")] = Field(
        "0s",
        validate_default=True,
        alias="delete_after",
        description="How long after their last change these keys are deleted. 0s: never.",
    )
    rpo_ns: Annotated[int, Duration(high="365d")] = Field(
        "0s",
        validate_default=True,
        alias="rpo",
        description="Recovery point objective: how long a change may be missing at other sites. 0s: no "
        "objective.",
    )
    burst: Annotated[int, Size()] = Field(
        "0B",
        validate_default=True,
        description="Largest amount of data that changes at once in these keys, such as 20MB. A line "
        "must be able to transfer it within the `rpo`.",
    )
    policies: list[Policy] = Field(
        [],
        max_length=6,
        description="Policies that adapt this rule to cost and use: see [Policies](#policies).",
    )

    @property
    def may_pause(self) -> bool:
        """Whether a policy may pause or evict a copy while no client uses it."""
        return not {"adaptive", "predictive", "analyst"}.isdisjoint(self.policies)

    @property
    def selectors(self) -> dict[str, SendByLabel | SendByClass]:
        """The settings that select a send mode for each key, by name and in order of precedence."""
        settings = (("send_by", self.send_by), ("classify", self.classify))
        return {name: selector for name, selector in settings if selector is not None}

    @property
    def may_send(self) -> bool:
        """Whether a key can have a send mode other than `never`."""
        return self.send != "never" or any(by.wait or by.later for by in self.selectors.values())

    def is_evictable_at(self, site: str) -> bool:
        """Return whether `site` may evict its copy."""
        return bool(self.always_at) and site in self.at and site not in self.always_at

    def _copy_problems(self) -> Iterable[Problem]:
        """Yield the problems with `always_at`, the setting that lets other sites evict their copies."""
        path = ("always_at",)
        for at, name in enumerate(self.always_at):
            if name not in self.at:
                yield Problem((*path, at), name, f"one of {', '.join(self.at)}: a site that has these keys")
        if "adaptive" not in self.policies:
            yield Problem(path, "`always_at` without a policy that evicts copies", "policies: [adaptive]")
        if not self.match.endswith("*"):
            yield Problem(path, "`always_at` for a single key", "a match that ends in *")
        needs_all = {
            "keep": self.keep_ns,
            "lead": self.lead,
            "all_or_none": self.all_or_none,
            **self.selectors,
            "send_by_analyst": self.send_by_analyst,
            f"send: {self.send}": self.send != "later",
            "priority: urgent": self.priority == "urgent",
        }
        for key in [key for key, is_set in needs_all.items() if is_set]:
            yield Problem(
                path,
                f"`always_at` together with `{key}`",
                "no `always_at`: every site must keep its copy of such keys",
            )
        if self.rpo_ns and len({*self.always_at}) < 2:
            yield Problem(
                path, "one site", "at least two: with `rpo` the keys must survive the loss of a site"
            )

    def _send_problems(self) -> Iterable[Problem]:
        """Yield the problems with the settings that control sending to other sites."""
        if self.always_at:
            yield from self._copy_problems()
        if len({*self.at}) == 1 and self.classify is not None:
            found = f"`classify` for keys that may be stored only at {self.at[0]}"
            yield Problem(("classify",), found, "another site in `at`")
        if len({*self.at}) == 1 and self.send == "wait":
            yield Problem(
                ("send",), f"wait for keys that may be stored only at {self.at[0]}", "another site in `at`"
            )
        if self.rpo_ns and not (self.may_send and len({*self.at}) > 1):
            yield Problem(
                ("rpo",), "`rpo` for keys that never leave their site", "another site that receives them"
            )
        if self.send_by_analyst:
            others: dict[str, object] = {**self.selectors, "lead": self.lead, "all_or_none": self.all_or_none}
            others["send: never"] = self.send == "never"
            for key in [key for key, is_set in others.items() if is_set]:
                yield Problem(
                    ("send_by_analyst",), f"`send_by_analyst` together with `{key}`", "only one of the two"
                )
            if self.send == "wait" and "never" in self.send_by_analyst:
                yield Problem(("send_by_analyst",), "never together with `send: wait`", "later")

    def rpo_problem(self, site: str, other: OtherSite) -> Problem | None:
        """Return a problem if no line to `site` is fast enough for the `rpo`, otherwise None."""
        name, line = min(other.lines.items(), key=lambda item: item[1].transfer_time_ns(self.burst))
        parts = {
            "to collect changes": TOGETHER_NS if self.together else GATHER_NS,
            f"for a round trip over {name}": line.round_trip_ns,
            "for the `burst`": line.transfer_time_ns(self.burst) - line.round_trip_ns,
        }
        parts = {purpose: -(-ns // MS_NS) * MS_NS for purpose, ns in parts.items() if ns}
        if not 0 < self.rpo_ns < sum(parts.values()):
            return None
        breakdown = ", ".join(f"{duration_text(ns)} {purpose}" for purpose, ns in parts.items())
        expected = (
            f"at least {duration_text(sum(parts.values()))}, the time that changes take to "
            f"reach {site}: {breakdown}"
        )
        return Problem(("rpo",), duration_text(self.rpo_ns), expected)

    def problems(self) -> Iterable[Problem]:
        yield from self._send_problems()
        if 0 < self.delete_after_ns < self.keep_ns:
            found = f"{duration_text(self.delete_after_ns)}, while keep is {duration_text(self.keep_ns)}"
            yield Problem(("delete_after",), found, "at least as long as keep")
        if self.together and not _TOGETHER.fullmatch(self.together):
            yield Problem(
                ("together",), self.together, "a pattern with a {name} that ends in *: recipes/{name}/*"
            )
        if self.lead and self.lead not in self.at:
            yield Problem(("lead",), self.lead, f"one of {', '.join(self.at)}: a site that has these keys")
        if self.commands and not self.lead:
            yield Problem(("commands",), "true without `lead`", "`lead`: the initial leading site")
        for name, selector in self.selectors.items():
            for problem in selector.problems():
                yield Problem((name, *problem.path), problem.found, problem.expected)
            if self.lead or self.all_or_none:
                found = f"`{name}` together with `{'lead' if self.lead else 'all_or_none'}`"
                yield Problem((name,), found, f"no `{name}`: all sites of such a rule have the same keys")
        if self.lead and self.all_or_none:
            yield Problem(("lead",), "a leading site", "no `lead`: with `all_or_none` all sites write")
        if self.rto_ns and self.take_over != "automatic":
            yield Problem(
                ("rto",), "`rto` with manual failover", "take_over: automatic, which is needed to meet it"
            )
        elif 0 < self.rto_ns < RTO_S_MIN * NS_PER_S:
            found = duration_text(self.rto_ns)
            yield Problem(
                ("rto",), found, f"at least {RTO_S_MIN}s: a lost site can remain the leader for that long"
            )
        if self.take_over == "automatic" and not self.lead:
            yield Problem(("take_over",), "automatic without `lead`", "`lead`: the initial leading site")
        if self.take_over == "automatic" and (not self.witness or self.witness in self.at):
            found = f"{self.witness}, which has the keys itself" if self.witness else "no `witness`"
            expected = (
                "a site at a third location: two sites alone cannot distinguish a site failure from a "
                "network failure"
            )
            yield Problem(("witness",) if self.witness else ("take_over",), found, expected)
        if "*" in self.match[:-1]:
            yield Problem(("match",), f"a * within {self.match}", "* at the end only, as in recipes/*")


class SitesSection(Model):
    """The other sites, and the keys that this site shares with them. Requires `storage`."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        f"0.0.0.0:{PORT}",
        validate_default=True,
        description="Address and port to which other sites connect, on each gateway of this site.",
    )
    ca: Annotated[str, FileRef()] = Field(description="CA certificates that verify the other sites (PEM).")
    cert: Annotated[str, FileRef()] = Field(
        description="Certificate of this site, for the DNS name `site.NAME` (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] = Field(
        description="Private key of this certificate (PEM)."
    )
    others: dict[Name, OtherSite] = Field(
        min_length=1, max_length=SITES_MAX, description="The other sites, by name."
    )
    rules: list[SiteRule] = Field(
        [], max_length=RULES_MAX, description="Which keys go to which sites. Without rules nothing is shared."
    )

    def problems_at(self, own_site: str) -> Iterable[Problem]:
        """Yield the problems with this section from the point of view of the site `own_site`."""
        if own_site in self.others:
            yield Problem(("others", own_site), f"{own_site}, which is this site", "other sites only")
        sites = sorted({own_site, *self.others})
        for at, rule in enumerate(self.rules):
            path: tuple[PathPart, ...] = ("rules", at)
            yield from (
                Problem((*path, *problem.path), problem.found, problem.expected)
                for problem in rule.problems()
            )
            for index, name in enumerate(rule.at):
                if name not in sites:
                    yield Problem((*path, "at", index), f"the site {name}", choice(name, sites))
            for name, other in self.others.items() if own_site in rule.at else ():
                if name in rule.at and (late := rule.rpo_problem(name, other)):
                    yield Problem((*path, *late.path), late.found, late.expected)
            for earlier in self.rules[:at] if rule.always_at else ():
                if _overlap(earlier.match, rule.match):
                    found = f"the earlier rule {earlier.match} overlapping {rule.match}"
                    yield Problem((*path, "always_at"), found, "no overlap: a copy is evicted as a whole")
            if rule.witness and rule.witness not in sites:
                yield Problem((*path, "witness"), f"the site {rule.witness}", choice(rule.witness, sites))
            if rule.both_changed not in {*MERGES, *sites}:
                expected = choice(rule.both_changed, (*MERGES, *sites))
                yield Problem((*path, "both_changed"), rule.both_changed, expected)

    def hidden_rules(self) -> Iterable[Problem]:
        """Yield a warning for each rule that never applies, because an earlier one matches all its keys."""
        for at, rule in enumerate(self.rules):
            earlier = next((other for other in self.rules[:at] if _covers(other.match, rule.match)), None)
            if earlier is not None:
                found = (
                    f"the rule {rule.match}, which never applies: the earlier rule {earlier.match} "
                    f"(at {', '.join(earlier.at)}) matches all its keys"
                )
                is_same = earlier.match == rule.match
                expected = "one rule for these keys" if is_same else f"this rule before {earlier.match}"
                yield Problem(("rules", at, "match"), found, expected)


def site_name(site: str) -> str:
    """Return the DNS name that the certificate of a site must contain."""
    return f"site.{site}"


def _covers(earlier: str, later: str) -> bool:
    """Return whether the earlier pattern matches every key that the later one matches."""
    return earlier == later or (earlier.endswith("*") and later.startswith(earlier[:-1]))


def _overlap(earlier: str, later: str) -> bool:
    """Return whether an earlier pattern matches some keys of a later pattern that ends in *."""
    first, prefix = earlier.removesuffix("*"), later.removesuffix("*")
    return first.startswith(prefix) or (earlier.endswith("*") and prefix.startswith(first))


class SitesSpec(ConnectedSites, frozen=True):
    """The parsed `sites` section, and its source as JSON (`section_json`) for the storage process."""

    section: SitesSection
    section_json: str

    def expiring_keys(self) -> list[str]:
        """Return the patterns of the rules with `delete_after`. Implements `SectionDeletesByClock`."""
        return [rule.match for rule in self.section.rules if rule.delete_after_ns]


def read_sites(reading: SectionReader) -> SitesSpec | None:
    """Return the section, checked from the point of view of this gateway's site."""
    section, gateway, storage = (
        reading.model(SitesSection),
        reading.host.gateway,
        reading.section(StorageSection),
    )
    if not reading.is_written("storage"):
        reading.error(
            (),
            "`sites` without `storage`",
            "a `storage` section, which holds the keys that are shared with other sites",
        )
    if section is None or gateway is None:
        return None
    if gateway.site is None:
        reading.error((), "`sites` on a gateway without a site name", "gateway: {site: NAME}")
        return None
    for problem in section.problems_at(gateway.site):
        reading.error(problem.path, problem.found, problem.expected)
    for problem in section.hidden_rules():
        reading.warning(problem.path, problem.found, problem.expected)
    for index, rule in enumerate(section.rules):  # commands look up the leading site in the embedded store
        if rule.commands and gateway.site in rule.at and storage is not None and storage.engine != "embedded":
            found = f"`commands` at a site whose keys are stored in {storage.engine}"
            reading.error(("rules", index, "commands"), found, "engine: embedded")
        if rule.classify and rule.classify.remote != "none" and not reading.is_written("analyze"):
            path = ("rules", index, "classify", "remote")
            reading.warning(path, "no remote analyst", "an `analyze` section with `uplink` and `topic`")
    evictable = [rule.match for rule in section.rules if rule.is_evictable_at(gateway.site)]
    if evictable and reading.is_written("cache"):
        found = f"a cache at a site that may evict its copy of {evictable[0]}"
        expected = f"{gateway.site} in `always_at`, or no cache"
        reading.faults.add((reading.host.root.places["cache"], found, expected))
    written = msgspec.json.encode(to_python(reading.node)).decode()
    return SitesSpec(reading.with_files(section, reading.node), written, other_sites=tuple(section.others))
