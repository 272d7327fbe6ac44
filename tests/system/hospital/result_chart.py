"""Orders of arrival for the messages of `result_model`, and the chart that a FHIR server then has."""

from random import Random

from tests.system.hospital.result_model import MERGE, STATUSES


def arrivals(messages, seed):
    """Yield the order of sending and others. A correction within a series follows the series' values."""
    yield messages
    if any(item.status == MERGE for item in messages):
        yield sorted(messages, key=lambda item: item.status == MERGE)
    for number in range(2):
        shuffled = Random(f"{seed} {number}").sample(messages, len(messages))
        yield sorted(shuffled, key=lambda item: item.status == "C" and item.lines[0].code == "GLU")


def read_chart(resources):
    """Return the valid results. Each needs one report, and each report a single order of the survivor."""

    def of_type(type_):
        return {
            path: resource
            for path, resource in resources.items()
            if resource["resourceType"] == type_ and resource["status"] != "entered-in-error"
        }

    def number(resource):
        return next(item["value"] for item in resource["identifier"] if "coding" in item.get("type", ()))

    orders, reports = of_type("ServiceRequest"), of_type("DiagnosticReport").values()
    results = {
        path: item for path, item in of_type("Observation").items() if item["status"] in STATUSES.values()
    }
    assert len(set(map(number, orders.values()))) == len(orders)
    assert all(report["basedOn"][0]["reference"] in orders for report in reports)
    for resource in (*orders.values(), *reports, *results.values()):
        assert resources[resource["subject"]["reference"]]["identifier"][0]["value"].startswith("A")
    listed = [(item["reference"], report) for report in reports for item in report.get("result", ())]
    assert sorted(path for path, _ in listed if path in results) == sorted(results)
    return sorted(
        (
            number(report),
            result["code"]["coding"][0]["code"],
            result.get("valueString") or str(result.get("valueQuantity", {}).get("value", "")),
            result["status"],
        )
        for path, report in listed
        if (result := results.get(path))
    )
