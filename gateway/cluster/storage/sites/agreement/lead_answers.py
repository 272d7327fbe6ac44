"""The operator endpoint that shows and changes the leading site of each rule."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.cluster.rule_guards import Lead
from gateway.cluster.storage.api.agreement import LeadChange, LeadsView, LeadView
from gateway.cluster.storage.sites.agreement.lead_keeper import LeadKeeper
from gateway.cluster.storage.sites.agreement.lead_records import HandOver
from gateway.cluster.storage.sites.agreement.lead_set_aside import SetAsideWrites
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import AgentAnswer, SiteLines, SiteSilent
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

ANSWER_S: Final = 30.0
CONFIRM: Final = 428  # HTTP 428 Precondition Required: the operator must confirm the action
_encode: Final = msgspec.json.Encoder().encode


class LeadAnswers:
    """The handler of `/v1/sites/leads`."""

    def __init__(
        self, lines: SiteLines, leads: Leads, lead_keeper: LeadKeeper, set_aside: SetAsideWrites
    ) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._keeper: Final = lead_keeper
        self._set_aside: Final = set_aside

    async def answer(self, method: str, body: bytes, by: str) -> AgentAnswer:
        """List the leaders (GET) or change one (POST). Raises `GatewayError`."""
        if method == "POST":
            try:
                change = msgspec.json.decode(body, type=LeadChange)
            except DECODE_ERRORS as error:
                return AgentAnswer(code=400, fault=str(error))
            rule = self._leads.rule(change.match)
            _log.warning(
                "change of the leading site requested", extra={"keys": rule.match, "do": change.do, "by": by}
            )
            if change.do == "give-back":
                await self._give_back(rule)
            elif warning := await self._take_over(rule, is_confirmed=change.is_confirmed):
                return AgentAnswer(code=CONFIRM, fault=warning)
            await self._leads.wait_until_ready(rule)
        return AgentAnswer(_encode(self._view()))

    def _view(self) -> LeadsView:
        return self._set_aside.listed_in(LeadsView(leads=tuple(map(self._view_of, self._leads.rules))))

    def _view_of(self, rule: SiteRule) -> LeadView:
        lead, is_own = self._leads.of(rule), self._leads.is_own(rule)
        is_copy = lead.site != self._lines.own
        missing, age_s = self._keeper.lag(rule)
        leader = self._leads.peers(rule).get(lead.site)
        is_caught_up = leader is not None and leader.is_caught_up
        return LeadView(
            match=rule.match,
            site=lead.site,
            epoch=lead.epoch,
            is_own=is_own,
            is_automatic=rule.take_over == "automatic",
            silent_s=self._keeper.silent_s(rule) if is_copy else 0.0,
            is_whole=not is_copy or (not missing and (is_caught_up or self._leads.standing(rule).is_whole)),
            missing=missing,
            age_s=age_s,
            is_paused=leader is not None and leader.is_paused,
            awaited=tuple(self._leads.awaited(rule)),
        )

    async def _give_back(self, rule: SiteRule) -> None:
        leader = self._leads.of(rule).site
        if leader == rule.lead:
            raise GatewayError(f"{rule.lead} already leads {rule.match}")
        if leader != self._lines.own:
            raise GatewayError(
                f"{leader} leads {rule.match}: run `give-back` at {leader}, or `take-over` at {rule.lead}"
            )
        await self._keeper.give(rule, rule.lead)

    async def _take_over(self, rule: SiteRule, *, is_confirmed: bool) -> str:
        """Make this site the leader.

        Return a warning that the operator must confirm first, or an empty string if done.
        """
        lead, own_site = self._leads.of(rule), self._lines.own
        if lead.site == own_site:
            raise GatewayError(f"this site already leads {rule.match}")
        if self._lines.is_reached(lead.site):
            self._keeper.check_release(rule, lead.site)
            try:
                new_lead: Lead = await self._lines.ask(lead.site, HandOver(rule.match), within_s=ANSWER_S)
            except SiteSilent:
                raise GatewayError(
                    f"no response from {lead.site}: check which site leads, and try again"
                ) from None
            await self._leads.learn(rule, lead.site, new_lead)
            return ""
        if rule.take_over == "automatic":
            await self._leads.renew(rule, is_wanted=True)
            if not self._leads.is_own(rule):
                text = f"{rule.witness} has not granted the leadership of {rule.match} to this site"
                raise GatewayError(
                    f"{text}: {lead.site} may still be the leader, or {rule.witness} does not respond"
                )
            return ""
        if not is_confirmed:
            lost = "this site has never had a complete copy of these keys"
            if self._leads.standing(rule).is_whole:
                missing, age_s = self._keeper.lag(rule)
                period = f"in the last {age_s + 1:.0f} s"
                if missing is None:  # this agent has never learned how far the copy lags
                    period += ", and for an unknown time before that,"
                lost = f"writes made at {lead.site} {period} may be missing here"
            return f"{lead.site} does not respond, and {lost}"
        await self._leads.adopt(rule, Lead(lead.epoch + 1, own_site), is_taken=True)
        return ""
