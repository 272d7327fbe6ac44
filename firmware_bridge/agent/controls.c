/* Controls of tasks and interrupts. Each control is a lease, and is reverted when the lease expires. */
#include "inside.h"

#include <string.h>

typedef struct {
    uint64_t until_us; /* 0: free */
    uint32_t target;
    int32_t original_priority; /* restored when an EDGE_PRIORITY lease ends */
    uint8_t kind;
} lease;

static lease leases[EDGE_LEASES];

void edge_clear_leases(void) { memset(leases, 0, sizeof leases); }

/* Look up the name and priority of a task or interrupt. Return false if none has this number. */
static bool find_target(uint8_t kind, uint32_t target, const char **name, int32_t *priority) {
    edge_task task = {0};
    for (uint16_t i = 0; kind == EDGE_MASK && edge_agent.interrupts != NULL && i < edge_agent.interrupts->count; i++) {
        *name = edge_agent.interrupts->declared[i].name;
        *priority = 0;
        if (edge_agent.interrupts->declared[i].number == target) return true;
    }
    for (uint32_t i = 0; kind != EDGE_MASK && edge_port_task(i, &task); i++) {
        *name = task.name;
        *priority = task.priority;
        if (task.number == target) return true;
    }
    return false;
}

static bool apply(uint8_t kind, uint32_t target, bool is_on, int32_t priority) {
    if (kind == EDGE_SUSPEND) return edge_port_suspend(target, is_on);
    if (kind == EDGE_PRIORITY) return edge_port_priority(target, priority);
    return edge_agent.interrupts->mask != NULL && edge_agent.interrupts->mask(target, is_on);
}

/* Revert a control. If that fails, the lease is kept for a retry, unless its target is known to no longer exist. */
static bool end_lease(lease *active) {
    const char *name;
    int32_t priority;
    bool succeeded = apply(active->kind, active->target, false, active->original_priority);
    if (!succeeded && find_target(active->kind, active->target, &name, &priority)) return false;
    if (!succeeded && active->kind != EDGE_MASK && edge_read_system().has_unlisted_tasks) return false;
    active->until_us = 0;
    return true;
}

void edge_end(void) {
    for (int i = 0; i < EDGE_LEASES; i++) {
        if (leases[i].until_us) end_lease(&leases[i]);
    }
}

void edge_expire_leases(uint64_t now_us) {
    for (int i = 0; i < EDGE_LEASES; i++) {
        if (leases[i].until_us && now_us >= leases[i].until_us && end_lease(&leases[i])) {
            edge_port_lock();
            edge_add_event(LEASE_ENDED, leases[i].kind, leases[i].target);
            edge_port_unlock();
        }
    }
}

static lease *find_lease(uint8_t kind, uint32_t target) {
    for (int i = 0; i < EDGE_LEASES; i++) {
        if (leases[i].until_us && leases[i].kind == kind && leases[i].target == target) return &leases[i];
    }
    return NULL;
}

bool edge_is_masked(uint32_t number) { return find_lease(EDGE_MASK, number) != NULL; }

static lease *find_free_lease(void) {
    for (int i = 0; i < EDGE_LEASES; i++) {
        if (!leases[i].until_us) return &leases[i];
    }
    return NULL;
}

static bool is_allowed(const char *name, uint8_t kind) {
    for (uint16_t i = 0; name != NULL && i < edge_agent.board->control_count; i++) {
        if (!strcmp(edge_agent.board->controls[i].name, name)) return edge_agent.board->controls[i].allowed & kind;
    }
    return false;
}

/* Return whether the task is running a job or holds a lock. Suspending it then would also block the tasks that wait for it. */
static bool is_task_busy(uint32_t task) {
    bool is_busy = false;
    edge_port_lock();
    for (uint16_t i = 0; i < edge_agent.board->lock_count; i++)
        is_busy |= edge_agent.board->lock_states[i].is_taken && edge_agent.board->lock_states[i].owner == task;
    for (uint16_t i = 0; i < edge_agent.board->job_count; i++)
        is_busy |= edge_agent.board->job_states[i].is_running && edge_agent.board->job_states[i].task == task;
    edge_port_unlock();
    return is_busy;
}

uint16_t edge_change_control(edge_in body) {
    edge_in in;
    uint32_t kind, target, duration_ms;
    edge_value priority = {0};
    if (!edge_find_number(body, "do", &kind)) return INVALID;
    if (!edge_find_number(body, "target", &target)) return INVALID;
    if (!edge_find_number(body, "ms", &duration_ms) || duration_ms > EDGE_LEASE_MS_MAX) return INVALID;
    if (kind == EDGE_PRIORITY && (!edge_find(body, "value", &in) || !edge_read_value(in, &priority) || priority.type != EDGE_INT))
        return INVALID;
    if (kind != EDGE_SUSPEND && kind != EDGE_PRIORITY && kind != EDGE_MASK) return INVALID;
    const char *name;
    int32_t original_priority;
    if (!find_target((uint8_t)kind, target, &name, &original_priority)) return MISSING;
    if (!is_allowed(name, (uint8_t)kind)) return DENIED;
    lease *active = find_lease((uint8_t)kind, target);
    if (!duration_ms) return active == NULL || end_lease(active) ? OK : REJECTED;
    if (kind == EDGE_SUSPEND && target == edge_port_current()) return DENIED; /* the agent could not resume itself */
    if (kind == EDGE_SUSPEND && is_task_busy(target)) return BUSY;
    if (active == NULL) {
        active = find_free_lease();
        if (active == NULL) return BUSY;
        *active = (lease){.target = target, .original_priority = original_priority, .kind = (uint8_t)kind};
    }
    if (!apply((uint8_t)kind, target, true, priority.is.whole)) return NOT_SUPPORTED; /* an existing lease keeps its expiry time */
    active->until_us = edge_lease_end_us(duration_ms);
    return OK;
}
