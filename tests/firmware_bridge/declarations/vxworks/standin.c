/* Tests the port against a VxWorks stub with two tasks, one of which ends. */
#include "../is.h"
#include "port.h"
#include "ports/vxworks/port.h"

#include "memLib.h"
#include "semLib.h"
#include "taskLib.h"

#include <string.h>

struct desk_task {
    char *name;
    int priority;
} first = {"tRoot", 0}, second = {"a task with a name of over 32 letters", 100};

static int count = 2, taken;
PART_ID memSysPartId;

uint64_t edge_vxworks_now_us(void) { return 7; }
void edge_vxworks_random(uint8_t *bytes, size_t size) { memset(bytes, 1, size); }
const char *edge_vxworks_reset_reason(void) { return "watchdog"; }

SEM_ID semMCreate(int options) { return options == 13 ? (SEM_ID)&taken : NULL; }
STATUS semTake(SEM_ID semaphore, int ticks) { return taken++ || semaphore != (SEM_ID)&taken || ticks != WAIT_FOREVER ? ERROR : OK; }
STATUS semGive(SEM_ID semaphore) { return (void)semaphore, taken-- == 1 ? OK : ERROR; }

int taskIdListGet(TASK_ID out[], int capacity) {
    IS(capacity >= 2);
    return out[0] = &first, out[1] = &second, count;
}

static int exists(TASK_ID task) { return task == &first || count > 1; }
TASK_ID taskIdSelf(void) { return &first; }
char *taskName(TASK_ID task) { return exists(task) ? task->name : NULL; }
BOOL taskIsReady(TASK_ID task) { return task == &first; }
BOOL taskIsSuspended(TASK_ID task) { return (void)task, 0; }
STATUS taskPriorityGet(TASK_ID task, int *priority) { return exists(task) ? (*priority = task->priority, OK) : ERROR; }
STATUS taskPrioritySet(TASK_ID task, int priority) { return exists(task) ? (task->priority = priority, OK) : ERROR; }
STATUS taskInfoGet(TASK_ID task, TASK_DESC *out) { return *out = (TASK_DESC){8192, task == &first ? 100 : -4}, OK; }
STATUS memPartInfoGet(PART_ID partition, MEM_PART_STATS *out) { return (void)partition, *out = (MEM_PART_STATS){3ul << 30, 2, 1ul << 30, 9}, OK; }
int memPartFindMax(PART_ID partition) { return (void)partition, 4096; }

int main(void) {
    edge_task task;
    edge_heap heap;
    edge_system system;
    IS(edge_vxworks_begin());
    edge_port_lock();
    IS(taken == 1);
    edge_port_unlock();
    edge_port_system(&system);
    IS(system.is_low_urgent && !strcmp(system.reset, "watchdog"));
    IS(edge_port_task(0, &task) && task.number == edge_port_current() && task.state == EDGE_READY && task.stack_free_bytes == 100);
    IS(edge_port_task(1, &task) && task.state == EDGE_WAITING && strlen(task.name) == 32 && !task.stack_free_bytes);
    IS(!edge_port_task(2, &task));
    IS(edge_port_priority(task.number, 90) && second.priority == 90 && !edge_port_priority(task.number, 256));
    IS(edge_port_heap(0, &heap) && heap.bytes == (int64_t)4 << 30 && heap.largest_free == 4096);
    IS(edge_port_task(0, &task));
    count = 1; /* the task ends while the pages are being read */
    IS(edge_port_task(1, &task) && task.state == EDGE_ENDED && !edge_port_priority(task.number, 80) && second.priority == 90);
    return !edge_port_reset() || !edge_vxworks_is_reset_wanted() || taken;
}
