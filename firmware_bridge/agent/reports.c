/* Functions through which the firmware reports values, jobs and locks, and the events that result from them. */
#include "inside.h"

#include <string.h>

/* Return the elapsed time, saturated at 32 bits so that a span of over an hour does not wrap around to a short one. */
uint32_t edge_elapsed_us(uint64_t from, uint64_t to) {
    if (to <= from) return 0;
    return to - from > UINT32_MAX ? UINT32_MAX : (uint32_t)(to - from);
}

uint64_t edge_now_ms(void) { return edge_port_now_us() / 1000; }
uint64_t edge_lease_end_us(uint32_t duration_ms) { return edge_port_now_us() + (uint64_t)duration_ms * 1000; }

static void append_event(edge_events *events, edge_event event) { /* the caller holds the lock */
    if (events->added == UINT32_MAX) events->added = 0, edge_agent.renumbered++;
    edge_event *slot = &events->last[events->added % EDGE_EVENTS];
    event.number = ++events->added;
    event.at_ms = (uint32_t)edge_now_ms();
    *slot = event;
}

void edge_add_event(edge_event_kind kind, uint16_t which, uint32_t value) {
    append_event(&edge_agent.events, (edge_event){.kind = (uint8_t)kind, .which = which, .value = value});
}

void edge_log(const char *text, int32_t number) {
    edge_port_lock();
    append_event(&edge_agent.log, (edge_event){.text = text, .value = (uint32_t)number});
    edge_port_unlock();
}

/* Renumber the changes before the 32-bit counter wraps. This invalidates cursors, as a reboot does, so clients miss no
 * point. */
static void renumber(void) {
    edge_agent.changes = 0;
    edge_agent.renumbered++;
    for (uint16_t i = 0; i < edge_agent.board->point_count; i++) {
        if (edge_agent.board->point_states[i].changed) edge_agent.board->point_states[i].changed = ++edge_agent.changes;
    }
}

static void set_state(uint16_t point, const edge_value *value) {
    edge_point_state *state = &edge_agent.board->point_states[point];
    edge_port_lock();
    bool is_same = state->changed && state->is_good == (value != NULL)
                   && (value == NULL || (state->value.type == value->type && !memcmp(&state->value.is, &value->is, sizeof value->is)));
    if (!is_same) {
        if (edge_agent.changes >= UINT32_MAX - 1) renumber();
        if (value != NULL) state->value = *value;
        state->is_good = value != NULL;
        state->changed = ++edge_agent.changes;
    }
    state->at_ms = (uint32_t)edge_now_ms();
    edge_port_unlock();
}

void edge_set(uint16_t point, edge_value value) {
    edge_value normalised; /* zeroed, so that the unused bytes of a bool compare equal */
    memset(&normalised, 0, sizeof normalised);
    normalised.type = value.type;
    if (value.type == EDGE_BOOL) normalised.is.flag = value.is.flag;
    else normalised.is = value.is;
    set_state(point, &normalised);
}

void edge_set_bad(uint16_t point) { set_state(point, NULL); }

void edge_job_begins(uint16_t job) {
    const edge_job *info = &edge_agent.board->jobs[job];
    edge_job_state *state = &edge_agent.board->job_states[job];
    uint64_t now = edge_port_now_us();
    uint32_t task = edge_port_current();
    edge_port_lock();
    if (!state->due_us || !info->period_us || now < state->due_us) state->due_us = now; /* the first run may have been late */
    uint32_t latency_us = edge_elapsed_us(state->due_us, now);
    if (latency_us > state->latest_us) state->latest_us = latency_us;
    state->begun_us = now;
    state->task = task;
    state->is_running = true;
    edge_port_unlock();
}

static void check_deadline(uint16_t job, uint64_t now) { /* the caller holds the lock */
    edge_job_state *state = &edge_agent.board->job_states[job];
    uint32_t elapsed_us = edge_elapsed_us(state->due_us, now), deadline_us = edge_agent.board->jobs[job].deadline_us;
    if (!state->due_us || state->is_missed || !deadline_us || elapsed_us <= deadline_us) return;
    state->is_missed = true;
    state->missed++;
    edge_add_event(MISSED, job, elapsed_us);
}

void edge_job_ends(uint16_t job) {
    const edge_job *info = &edge_agent.board->jobs[job];
    edge_job_state *state = &edge_agent.board->job_states[job];
    uint64_t now = edge_port_now_us();
    edge_port_lock();
    uint32_t duration_us = edge_elapsed_us(state->begun_us, now);
    state->runs++;
    state->is_running = false;
    if (duration_us > state->longest_us) state->longest_us = duration_us;
    check_deadline(job, now);
    state->is_missed = false;
    state->due_us = info->period_us ? state->due_us + info->period_us : 0;
    if (info->period_us && state->due_us + info->period_us < now) state->due_us = now; /* entire periods were skipped */
    edge_port_unlock();
}

/* Return whether the first priority is more urgent than the second. */
static bool is_more_urgent(int32_t first, int32_t second) { return edge_agent.is_low_urgent ? first < second : first > second; }

void edge_lock_wanted(uint16_t lock, int32_t priority) {
    edge_lock_state *state = &edge_agent.board->lock_states[lock];
    edge_port_lock();
    if (state->is_taken) {
        if (!state->waiters++) state->waits_since_us = edge_port_now_us();
        if (is_more_urgent(priority, state->owner_priority)) {
            state->inversions++;
            edge_add_event(INVERSION, lock, state->owner);
        }
    }
    edge_port_unlock();
}

void edge_lock_taken(uint16_t lock, int32_t priority) {
    edge_lock_state *state = &edge_agent.board->lock_states[lock];
    edge_port_lock();
    if (state->waiters) {
        uint32_t waited = edge_elapsed_us(state->waits_since_us, edge_port_now_us());
        if (waited > state->longest_wait_us) state->longest_wait_us = waited;
        state->waiters--;
    }
    state->is_taken = true;
    state->owner = edge_port_current();
    state->owner_priority = priority;
    edge_port_unlock();
}

void edge_lock_given_up(uint16_t lock) {
    edge_port_lock();
    if (edge_agent.board->lock_states[lock].waiters) edge_agent.board->lock_states[lock].waiters--;
    edge_port_unlock();
}

void edge_lock_given(uint16_t lock) {
    edge_port_lock();
    edge_agent.board->lock_states[lock].is_taken = false;
    edge_port_unlock();
}

void edge_watchdog_fed(void) {
    uint64_t now = edge_port_now_us();
    edge_port_lock();
    uint32_t unfed = edge_agent.fed_us ? edge_elapsed_us(edge_agent.fed_us, now) : 0;
    if (unfed > edge_agent.longest_unfed_us) edge_agent.longest_unfed_us = unfed;
    edge_agent.fed_us = now;
    edge_port_unlock();
}

static void clamp_age(uint32_t *at_ms) {
    edge_port_lock();
    uint32_t now = (uint32_t)edge_now_ms();
    if (now - *at_ms > 1U << 31) *at_ms = now - (1U << 31);
    edge_port_unlock();
}

/* 32-bit timestamps wrap around after 49 days. Clamp ages at 24 days, so that an old timestamp never appears recent again. */
void edge_clamp_old_timestamps(uint64_t now_us) {
    if (now_us - edge_agent.last_clamp_us <= 3600000000U) return; /* once an hour is enough */
    edge_agent.last_clamp_us = now_us;
    for (uint16_t i = 0; i < edge_agent.board->point_count; i++) clamp_age(&edge_agent.board->point_states[i].at_ms);
    for (int i = 0; i < EDGE_EVENTS; i++) {
        clamp_age(&edge_agent.events.last[i].at_ms);
        clamp_age(&edge_agent.log.last[i].at_ms);
    }
}

void edge_check_deadlines(uint64_t now_us) {
    for (uint16_t job = 0; job < edge_agent.board->job_count; job++) {
        edge_port_lock();
        check_deadline(job, now_us);
        edge_port_unlock();
    }
}
