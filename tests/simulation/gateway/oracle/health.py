"""The gateway says what is wrong and where, recovers, and never crashes."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.timeline import RECORD_BYTES_PER_S, RECOVERY_S, Timeline, Violation

FAILED = {"degraded", "down"}
STOP_S = 5
PULSE_STOP_S = 11  # if a device has not confirmed the end of a pulse
CLOCK_ERROR_S = 300
# "How soon a failure is reported" in docs/reference/health.md
REPORTED = {
    "plc": ("link/plc", 15),
    "station": ("link/station", 75),
    "rtu": ("link/rtu", 45),
    "cloud": ("uplink/cloud", 45),
    "scada": ("uplink/scada", 45),
    "rest": ("uplink/rest", 45),
    "disk": ("journal/values", 10),
}
UNSOLICITED_S = 120
CLEARED_S = 180  # after the repair


def faults_are_named(timeline: Timeline) -> Iterator[Violation]:
    """A failure is reported by its own component within the documented time, while data is flowing."""
    trace = timeline.trace
    for fault in trace.faults:
        if fault.part not in REPORTED or fault.mode not in {"refuse", "silent", "busy", "full"}:
            continue
        component, within_s = REPORTED[fault.part]
        if fault.mode == "silent" and "unsolicited" in trace.site[fault.part]:
            within_s = UNSOLICITED_S
        for sample in trace.samples:
            from_s = sample.at_s - within_s
            if (
                max(fault.from_s, timeline.run_at(sample.at_s).from_s) < from_s
                and sample.at_s < fault.to_s
                and timeline.faults(fault.part, from_s, sample.at_s) == [fault]
                and _is_flowing(timeline, fault.part, from_s, sample.at_s)
                and sample.components[component][0] not in FAILED
            ):
                yield Violation(
                    f"health misses {fault.mode} {fault.part}", f"at {sample.at_s:.1f} s: {fault}"
                )


def _is_flowing(timeline: Timeline, part: str, from_s: float, to_s: float) -> bool:
    trace = timeline.trace
    if part == "disk":
        rooms = [note.data for note in trace.noted("room") if note.at_s < from_s][-1:]
        rooms += [note.data for note in trace.noted("room") if from_s <= note.at_s <= to_s]
        gives_way = any(
            s.at_s == to_s and s.history and s.history["gave_way_bytes_total"] for s in trace.samples
        )
        if max(rooms, default=0) > (0 if gives_way else RECORD_BYTES_PER_S):
            return False  # the disk is not full, because the gateway has deleted files
        if all(receiver.spills or receiver.min_s for receiver in trace.receivers.values()):
            return False
    elif timeline.may_pause(from_s, to_s):
        return False
    devices = {tag.device for tag in trace.tags.values()} & REPORTED.keys()
    return part in devices or any(timeline.is_calm(device, from_s, to_s) for device in devices)


def working_parts_are_healthy(timeline: Timeline) -> Iterator[Violation]:
    """No link, server or uplink is reported for the failure of another one."""
    for sample in timeline.trace.samples:
        if timeline.may_pause(sample.at_s - RECOVERY_S, sample.at_s):
            continue
        if sample.reasons:
            yield Violation("health is down without cause", f"at {sample.at_s:.1f} s: {sample.reasons}")
        for component, (state, reason) in sample.components.items():
            kind, _, name = component.partition("/")
            is_peer = kind in {"link", "server", "uplink"}
            clocks = timeline.clocks(sample.at_s - RECOVERY_S, sample.at_s)
            if reason.startswith("the clock of") and any(abs(c.offset_s) > CLOCK_ERROR_S for c in clocks):
                continue  # the gateway cannot know which of the two clocks is wrong
            if "the broker closes each connection" in reason and any(
                fault.mode == "hangup"
                for fault in timeline.faults(name, sample.at_s - CLEARED_S, sample.at_s)
            ):
                continue  # after the backoff, a connection must last a minute to disprove this
            if is_peer and state in FAILED and timeline.is_calm(name, sample.at_s, sample.at_s):
                yield Violation(f"health blames {component}", f"at {sample.at_s:.1f} s: {reason}")


def everything_recovers(timeline: Timeline) -> Iterator[Violation]:
    """After the last repair, all components are healthy and all receivers get new, good values."""
    trace = timeline.trace
    sample, was_clock_set = trace.samples[-1], any(clock.offset_s for clock in trace.clock)
    for component, (state, reason) in sample.components.items():
        # A loss is reported until it is acknowledged, and a step of the clock for an hour.
        is_reminder = component == "service/losses" or (
            was_clock_set and reason.startswith("the clock was set")
        )
        # An incomplete record is reported for five minutes. Only its polled tag may be missing.
        is_reminder |= reason.startswith("a record is incomplete: plc/b is")
        if state in FAILED and not is_reminder:
            yield Violation(f"{component} does not recover", reason)
    if sample.reasons:
        yield Violation("health does not recover", str(sample.reasons))
    for account in sample.accounts:
        if account["set_aside"]:
            yield Violation(f"records of {timeline.owner(account)} stay set aside", str(account))
    current = {
        (arrival.receiver, arrival.tag)
        for arrival in trace.arrivals
        if arrival.at_s > trace.healed_s and arrival.quality == "good" and arrival.number in trace.values
        if trace.values[arrival.number].replaced_s > trace.healed_s
    }
    served = {note.part: note.data for note in trace.noted("serves")} | {"api": tuple(trace.tags)}
    served |= {name: receiver.tags for name, receiver in trace.receivers.items() if receiver.kind == "rule"}
    for name, tags in served.items():
        for tag in tags:
            if trace.tags[tag].device in REPORTED and (name, tag) not in current:
                yield Violation(f"no good value at {name} after the repair", tag)


def nothing_crashes(timeline: Timeline) -> Iterator[Violation]:
    """There is no traceback, each reload is applied, and each run ends only on request and in time."""
    trace = timeline.trace
    for log in trace.logs:
        if log.traceback:
            error = log.traceback.strip().splitlines()[-1].partition(":")[0]
            yield Violation(f"traceback: {error}", f"at {log.at_s:.1f} s: {log.message}\n{log.traceback}")
        elif log.message.startswith("configuration rejected") and not any(
            0 <= note.at_s - log.at_s < 1 for note in trace.noted("rejected", "engineer")
        ):
            yield Violation("reload rejected", f"at {log.at_s:.1f} s: {log.message}")
    for run in trace.runs:
        errors = [log.message for log in trace.logs if run.to_s <= log.at_s <= run.exited_s]
        # A stop that cannot write the last records must say so.
        is_unwritten = timeline.faults("disk", run.to_s, run.exited_s) and any(
            error.startswith("journal did not close cleanly") for error in errors
        )
        overdue_pulses = sum(
            (log.message.startswith("pulse has not ended") and log.at_s <= run.exited_s)
            - (log.message.startswith("overdue pulse has ended") and log.at_s < run.to_s)
            for log in trace.logs
            if log.at_s >= run.from_s
        )
        if not run.is_cut and run.exit_code != (1 if is_unwritten else 0):
            yield Violation(f"exit code {run.exit_code}", f"{run}: {errors[-2:]}")
        elif run.exited_s - run.to_s > (PULSE_STOP_S if overdue_pulses else STOP_S):
            yield Violation("slow stop", str(run))
