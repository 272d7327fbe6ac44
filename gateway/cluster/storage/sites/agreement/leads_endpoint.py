"""The operator endpoint that shows and changes the leading site of each rule."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.cluster.rule_guards import RuleLeader
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.api.agreement import LeaderChange, LeaderView, LeadsView
from gateway.cluster.storage.sites.agreement.leadership_manager import LeadershipManager
from gateway.cluster.storage.sites.agreement.leadership_records import HandOver
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.set_aside_writes import SetAsideWrites
from gateway.cluster.storage.sites.ports import AgentResponse, SiteLines, SiteUnreachableError
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

HAND_OVER_TIMEOUT_S: Final = 30.0
CONFIRMATION_REQUIRED: Final = 428  # HTTP 428 Precondition Required: the operator must confirm the action
_encode: Final = msgspec.json.Encoder().encode


class LeadsEndpoint:
    """The handler of `/v1/sites/leads`."""

    def __init__(
        self, lines: SiteLines, leads: Leads, lead_keeper: LeadershipManager, set_aside: SetAsideWrites
    ) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._keeper: Final = lead_keeper
        self._set_aside: Final = set_aside

    async def handle_request(self, method: str, body: bytes, by: str) -> AgentResponse:
        """List the leaders (GET) or change one (POST). Raises `GatewayError`."""
        if method == "POST":
            try:
                change = msgspec.json.decode(body, type=LeaderChange)
            except DECODE_ERRORS as error:
                return AgentResponse(code=400, fault=str(error))
            rule = self._leads.rule(change.match)
            _log.warning(
                "change of the leading site requested", extra={"keys": rule.match, "do": change.do, "by": by}
            )
            if change.do == "give-back":
                await self._give_back(rule)
            elif warning := await self._become_leader(rule, is_confirmed=change.is_confirmed):
                return AgentResponse(code=CONFIRMATION_REQUIRED, fault=warning)
            await self._leads.wait_until_ready(rule)
        return AgentResponse(_encode(self._view()))

    def _view(self) -> LeadsView:
        return self._set_aside.add_to_view(LeadsView(leads=tuple(map(self._view_of, self._leads.rules))))

    def _view_of(self, rule: SiteRule) -> LeaderView:
        lead, is_own = self._leads.for_rule(rule), self._leads.is_local_leader(rule)
        is_copy = lead.site != self._lines.local_site
        missing, age_s = self._keeper.lag(rule)
        leader = self._leads.peers(rule).get(lead.site)
        is_caught_up = leader is not None and leader.is_caught_up
        return LeaderView(
            match=rule.match,
            site=lead.site,
            epoch=lead.epoch,
            is_own=is_own,
            is_automatic=rule.take_over == "automatic",
            silent_s=self._keeper.seconds_since_response(rule) if is_copy else 0.0,
            is_whole=not is_copy or (not missing and (is_caught_up or self._leads.standing(rule).is_whole)),
            missing=missing,
            age_s=age_s,
            is_paused=leader is not None and leader.is_paused,
            awaited=tuple(self._leads.awaited_sites(rule)),
        )

    async def _give_back(self, rule: SiteRule) -> None:
        leader = self._leads.for_rule(rule).site
        if leader == rule.lead:
            raise GatewayError(f"{rule.lead} already leads {rule.match}")
        if leader != self._lines.local_site:
            raise GatewayError(
                f"{leader} leads {rule.match}: run `give-back` at {leader}, or `take-over` at {rule.lead}"
            )
        await self._keeper.transfer(rule, rule.lead)

    async def _become_leader(self, rule: SiteRule, *, is_confirmed: bool) -> str:
        """Make this site the leader.

        Return a warning that the operator must confirm first, or an empty string if done.
        """
        lead, own_site = self._leads.for_rule(rule), self._lines.local_site
        if lead.site == own_site:
            raise GatewayError(f"this site already leads {rule.match}")
        if self._lines.is_reachable(lead.site):
            try:
                new_lead: RuleLeader = await self._lines.request(
                    lead.site, HandOver(rule.match), within_s=HAND_OVER_TIMEOUT_S
                )
            except SiteUnreachableError:
                raise GatewayError(
                    f"no response from {lead.site}: check which site leads, and try again"
                ) from None
            await self._leads.learn(rule, lead.site, new_lead)
            return ""
        if rule.take_over == "automatic":
            await self._leads.renew(rule, is_wanted=True)
            if not self._leads.is_local_leader(rule):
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
        await self._leads.adopt(rule, RuleLeader(lead.epoch + 1, own_site), is_taken=True)
        return ""
