"""Which event a cancellation removes."""

from drivers.fhir.updates.visit_timeline import Timeline, VisitEvent, bed_name


def event(kind, bed, recorded, occurred=None):
    time, recorded = (f"2020-02-01T{hour:02}:00:00Z" for hour in (occurred or recorded, recorded))
    return VisitEvent(kind, time, recorded, bed={"location": {"display": bed}, "status": "active"})


def beds(timeline):
    return [bed_name(item.bed) for item in timeline.events if item.bed]


def test_a_repeated_cancellation_removes_only_one_event():
    cancellation = event("cancel-admission", "ED", 3)
    timeline = Timeline([event("register", "ED", 1), event("admit", "W1", 2), cancellation, cancellation])
    assert (timeline.status, beds(timeline)) == ("in-progress", ["ED"])


def test_a_cancellation_with_the_time_of_a_backdated_transfer_removes_that_one():
    moves = [event("admit", "W1", 1), event("move", "ICU", 4), event("move", "W3", 5, occurred=2)]
    assert beds(Timeline([*moves, event("cancel", "ICU", 6, occurred=2)])) == ["W1", "ICU"]
