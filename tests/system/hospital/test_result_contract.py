"""In any order of arrival, the FHIR server has the results that `result_model.py` gives."""

import pytest

from tests.drivers.fhir.results.result_messages import Records
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import seeds
from tests.system.hospital.result_chart import arrivals, read_chart
from tests.system.hospital.result_model import Laboratory, chart, hl7

pytestmark = pytest.mark.slow


@seeds(3, of=300)
def test_the_chart_follows_from_the_set_of_messages(seed):
    messages = Laboratory(seed).messages
    transactions = {message: bundle("hl7/hl7-to-fhir", *hl7(message)) for message in messages}
    for arrived in arrivals(messages, seed):
        records, history = Records(), "\n".join(map(str, arrived))
        assert records.send(*map(transactions.get, arrived)) == [None] * len(arrived), history
        assert read_chart(records.resources) == chart(messages), history
    count = len(records.resources)
    assert records.send(*transactions.values()) == [None] * len(messages), history
    assert (read_chart(records.resources), len(records.resources)) == (chart(messages), count), history
