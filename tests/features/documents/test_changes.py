"""The change plan names what documents would lose, and lower limits wait for the confirmation."""

from types import SimpleNamespace

import msgspec

from gateway.core.changes.change_plan import Change, Description, encode_facts
from gateway.features.documents.changes import DocumentFacts, consequences
from tests.features.documents.folder_rig import ADT, route, run


def test_lower_limits_apply_when_the_probation_ends(tmp_path):
    async def scenario(site):
        documents, spec = site.documents, site.spec([route()])
        lower = msgspec.structs.replace(spec, keep_ns=0)
        documents._probation.begin()
        await documents.reload(lower)
        assert documents._service.require_open()[0].settings.keep_ns == spec.keep_ns
        documents._probation.end()
        assert documents._service.require_open()[0].settings.keep_ns == 0

        await documents.stop()
        documents._probation.begin()
        await documents.start(lower)
        await site.accept(ADT)
        assert await site.sent() == [ADT]
        assert documents._service.require_open()[0].settings.keep_ns > spec.keep_ns

    run(tmp_path, [route()], scenario)


def test_the_plan_names_a_stranded_queue_and_a_lower_limit(tmp_path):
    async def scenario(site):
        await site.do("hold")
        await site.accept(ADT)
        sides = DocumentFacts(2, 5, frozenset({"lab"})), DocumentFacts(1, 5, frozenset({"other"}))
        change = Change(*[Description(facts=encode_facts([side])) for side in sides])
        plan = await consequences(SimpleNamespace(service=lambda _: site.documents), change)
        assert [entry.items for entry in plan] == [("lab (1 document)",), ("`documents: keep`",)]

    run(tmp_path, [route()], scenario)
