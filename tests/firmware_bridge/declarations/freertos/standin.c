/* Tests the port against a FreeRTOS stub with two tasks, one of which ends. */
#include "../is.h"
#include "port.h"
#include "ports/freertos/port.h"

#include "FreeRTOS.h"
#include "task.h"
#include "timers.h"

#include <string.h>

struct desk_task {
    char name[configMAX_TASK_NAME_LEN];
    UBaseType_t priority;
    int is_suspended;
} first = {"idle", 0, 0}, second = {"control", 5, 0};

static UBaseType_t count = 2;
static int stopped, critical;

uint64_t edge_freertos_now_us(void) { return 7; }
void edge_freertos_random(uint8_t *bytes, size_t size) { memset(bytes, 1, size); }
const char *edge_freertos_reset_reason(void) { return "power"; }
bool edge_freertos_reset(void) { return false; }
bool edge_freertos_is_trial(void) { return true; }

struct tmrTimerControl {
    const char *name;
    TickType_t expires;
    bool is_active;
} report = {"report", 2, true}, once = {"once", 0, false};

TickType_t xTaskGetTickCount(void) { return (TickType_t)-3; } /* wraps around before the timer expires */
const char *pcTimerGetName(TimerHandle_t timer) { return timer->name; }
TickType_t xTimerGetPeriod(TimerHandle_t timer) { return (void)timer, 500; }
TickType_t xTimerGetExpiryTime(TimerHandle_t timer) { return timer->expires; }
UBaseType_t uxTimerGetReloadMode(TimerHandle_t timer) { return timer == &report; }
BaseType_t xTimerIsTimerActive(TimerHandle_t timer) { return timer->is_active; }

eTaskState eTaskGetState(TaskHandle_t task) { return task->is_suspended ? eSuspended : eBlocked; }
void vTaskDelay(TickType_t ticks) { (void)ticks; }
void vTaskSuspendAll(void) { stopped++; }
BaseType_t xTaskResumeAll(void) { return stopped-- > 0; }
void desk_critical(int delta) { critical += delta; }
void vTaskSuspend(TaskHandle_t task) { task->is_suspended = 1; }
void vTaskResume(TaskHandle_t task) { task->is_suspended = 0; }
void vTaskPrioritySet(TaskHandle_t task, UBaseType_t priority) { task->priority = priority; }
void vPortGetHeapStats(HeapStats_t *stats) { *stats = (HeapStats_t){.xAvailableHeapSpaceInBytes = 900, .xMinimumEverFreeBytesRemaining = 100}; }

static TaskStatus_t status(UBaseType_t number, struct desk_task *task) {
    return (TaskStatus_t){.xHandle = task, .pcTaskName = task->name, .xTaskNumber = number, .uxCurrentPriority = 7, .uxBasePriority = task->priority,
                          .eCurrentState = task->is_suspended ? eSuspended : eBlocked, .usStackHighWaterMark = 10};
}

void vTaskGetInfo(TaskHandle_t task, TaskStatus_t *out, BaseType_t get_free_stack, eTaskState state) {
    (void)task, (void)get_free_stack, (void)state;
    *out = status(2, &second);
}

UBaseType_t uxTaskGetSystemState(TaskStatus_t *out, UBaseType_t capacity, uint32_t *total) {
    (void)total;
    IS(stopped == 1 && capacity >= count);
    out[0] = status(1, &first);
    if (count > 1) out[1] = status(2, &second);
    return count;
}

int main(void) {
    edge_task task;
    edge_heap heap;
    IS(edge_port_task(0, &task) && edge_port_task(1, &task) && !edge_port_task(2, &task));
    IS(!strcmp(task.name, "control") && task.priority == 5 && task.stack_free_bytes == 40 && task.state == EDGE_WAITING);
    memset(second.name, 'x', sizeof second.name); /* simulate reuse of the memory */
    IS(!strcmp(task.name, "control") && edge_port_current() == 2);
    IS(edge_port_suspend(2, true) && second.is_suspended && edge_port_suspend(2, false) && !second.is_suspended);
    IS(edge_port_priority(2, 3) && second.priority == 3 && !edge_port_priority(2, 8) && !edge_port_priority(2, -1));
    IS(edge_port_heap(0, &heap) && heap.free == 900 && heap.lowest_free == 100 && !edge_port_heap(1, &heap));
    edge_timer timer;
    IS(edge_freertos_timer(&report) && edge_freertos_timer(&once) && !edge_port_timer(2, &timer));
    IS(edge_port_timer(0, &timer) && timer.period_ms == 5000 && timer.left_ms == 50 && !strcmp(timer.name, "report"));
    IS(edge_port_timer(1, &timer) && timer.period_ms == 0 && timer.left_ms == EDGE_UNKNOWN);
    edge_system system;
    edge_port_system(&system);
    IS(system.is_trial);
    count = 1; /* the task has ended, so its handle is invalid */
    IS(!edge_port_suspend(2, true) && !edge_port_priority(2, 1) && !second.is_suspended && second.priority == 3);
    return stopped || critical;
}
