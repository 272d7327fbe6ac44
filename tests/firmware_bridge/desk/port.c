#include "port.h"

#include <stdlib.h>
#include <string.h>

uint64_t desk_now_us = 1000;
edge_task desk_tasks[DESK_TASKS] = {
    {.number = 1, .name = "agent", .priority = 1},
    {.number = 2, .name = "control", .priority = 5, .stack_bytes = 4096, .stack_free_bytes = 100},
    {.number = 3, .name = "", .priority = 3, .stack_bytes = EDGE_UNKNOWN, .stack_free_bytes = EDGE_UNKNOWN},
};
uint32_t desk_task_count = DESK_TASKS, desk_system_calls_in_lock;
bool desk_controls_succeed = true, desk_is_masked, desk_is_reset, desk_is_trial;
static bool is_locked;

uint64_t edge_port_now_us(void) { return desk_now_us; }

void edge_port_lock(void) {
    if (is_locked) abort(); /* a mutex would deadlock, or interrupts would be re-enabled too early */
    is_locked = true;
}

void edge_port_unlock(void) { is_locked = false; }
uint32_t edge_port_current(void) { return 1; }
void edge_port_random(uint8_t *bytes, size_t size) { memset(bytes, 0x11, size); }

void edge_port_system(edge_system *out) {
    desk_system_calls_in_lock += is_locked;
    *out = (edge_system){.system = "desk", .is_low_urgent = true, .is_trial = desk_is_trial}; /* no reset reason */
}

bool edge_port_task(uint32_t index, edge_task *out) {
    if (index >= desk_task_count) return false;
    *out = desk_tasks[index];
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) {
    *out = (edge_heap){"a heap whose name is long, as long as names can be", (int64_t)5 << 30, 1, 1, 1};
    return index < DESK_HEAPS;
}

bool edge_port_pool(uint32_t index, edge_pool *out) {
    *out = (edge_pool){"messages", 64, 10, 3, 1};
    return index < DESK_POOLS;
}

bool edge_port_timer(uint32_t index, edge_timer *out) {
    *out = (edge_timer){"report", 5000, 1200};
    return index == 0;
}

static edge_task *find_task(uint32_t number) {
    for (uint32_t i = 0; desk_controls_succeed && i < desk_task_count; i++) {
        if (desk_tasks[i].number == number) return &desk_tasks[i];
    }
    return NULL;
}

bool edge_port_suspend(uint32_t number, bool is_suspended) {
    edge_task *task = find_task(number);
    if (task != NULL) task->state = is_suspended ? EDGE_SUSPENDED : EDGE_READY;
    return task != NULL;
}

bool edge_port_priority(uint32_t number, int32_t priority) {
    edge_task *task = find_task(number);
    if (task == NULL || priority < 0 || priority > 255) return false;
    task->priority = priority;
    return true;
}

bool desk_mask(uint32_t number, bool is_masked) {
    if (!desk_controls_succeed || number != 7) return false;
    desk_is_masked = is_masked;
    return true;
}

bool edge_port_reset(void) { return desk_is_reset = true; }
