/* Port for VxWorks 7, as part of the kernel image (a downloadable kernel module or a boot-time task). It needs
 * INCLUDE_TASK_SHOW and INCLUDE_MEM_SHOW. Written from public manuals; never run on the real system. */
#include "../../port.h"
#include "port.h"

#include <vxWorks.h>

#include <memLib.h>
#include <semLib.h>
#include <string.h>
#include <taskLib.h>

static TASK_ID tasks[EDGE_VXWORKS_TASKS];
static uint32_t task_count;
static SEM_ID lock;
static bool is_reset_requested;

bool edge_vxworks_begin(void) {
    lock = semMCreate(SEM_Q_PRIORITY | SEM_INVERSION_SAFE | SEM_DELETE_SAFE);
    return lock != NULL;
}

bool edge_vxworks_is_reset_wanted(void) { return is_reset_requested; }

/* Return the task's ID, or its low half if IDs have 64 bits. */
static uint32_t task_number(TASK_ID task) { return (uint32_t)(uintptr_t)task; }

static void list_tasks(void) {
    int count = taskIdListGet(tasks, EDGE_VXWORKS_TASKS);
    task_count = count > 0 ? (uint32_t)count : 0;
}

/* Find the task with this number. Return false unless exactly one task has it. */
static bool find_task(uint32_t number, TASK_ID *task) {
    int count = 0;
    list_tasks();
    for (uint32_t i = 0; i < task_count; i++) {
        if (task_number(tasks[i]) == number) *task = tasks[i], count++;
    }
    return count == 1;
}

uint64_t edge_port_now_us(void) { return edge_vxworks_now_us(); }
void edge_port_lock(void) { (void)semTake(lock, WAIT_FOREVER); }
void edge_port_unlock(void) { (void)semGive(lock); }
uint32_t edge_port_current(void) { return task_number(taskIdSelf()); }
void edge_port_random(uint8_t *bytes, size_t size) { edge_vxworks_random(bytes, size); }
bool edge_port_reset(void) { return is_reset_requested = true; }

void edge_port_system(edge_system *out) {
    *out = (edge_system){.system = "VxWorks 7", .reset = edge_vxworks_reset_reason(), .is_low_urgent = true,
                           .has_unlisted_tasks = task_count == EDGE_VXWORKS_TASKS}; /* a full list may be truncated */
}

bool edge_port_task(uint32_t index, edge_task *out) {
    static char name[33];
    int priority;
    TASK_DESC info;
    if (index == 0) list_tasks();
    if (index >= task_count) return false;
    TASK_ID task = tasks[index];
    *out = (edge_task){.number = task_number(task), .name = "", .state = EDGE_ENDED, .stack_bytes = EDGE_UNKNOWN,
                         .stack_free_bytes = EDGE_UNKNOWN, .runtime = EDGE_UNKNOWN};
    if (taskPriorityGet(task, &priority) != OK) return true; /* the task has just ended */
    const char *task_name = taskName(task);
    strncpy(name, task_name == NULL ? "" : task_name, sizeof name - 1);
    out->name = name;
    out->priority = priority;
    out->state = taskIsSuspended(task) ? EDGE_SUSPENDED : taskIsReady(task) ? EDGE_READY : EDGE_WAITING;
    if (taskInfoGet(task, &info) == OK) {
        out->stack_bytes = (int32_t)info.td_stackSize;
        out->stack_free_bytes = info.td_stackMargin < 0 ? 0 : (int32_t)info.td_stackMargin; /* negative: stack overflow */
    }
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) {
    MEM_PART_STATS heap;
    if (index || memPartInfoGet(memSysPartId, &heap) != OK) return false;
    *out = (edge_heap){
        .name = "main", .bytes = (int64_t)heap.numBytesFree + (int64_t)heap.numBytesAlloc, .free = (int64_t)heap.numBytesFree,
        .lowest_free = EDGE_UNKNOWN, .largest_free = (int64_t)memPartFindMax(memSysPartId),
    };
    return true;
}

bool edge_port_pool(uint32_t index, edge_pool *out) { return (void)index, (void)out, false; }
bool edge_port_timer(uint32_t index, edge_timer *out) { return (void)index, (void)out, false; }

/* Not supported: a suspended task that is waiting for the agent's lock could acquire it, which would cause a deadlock. */
bool edge_port_suspend(uint32_t task, bool is_suspended) { return (void)task, (void)is_suspended, false; }

bool edge_port_priority(uint32_t number, int32_t priority) {
    TASK_ID task;
    return priority >= 0 && priority <= 255 && find_task(number, &task) && taskPrioritySet(task, priority) == OK;
}
