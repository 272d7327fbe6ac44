/* Port for FreeRTOS 10.4 and later. Your project builds the kernel. FreeRTOSConfig.h needs configUSE_TRACE_FACILITY 1, and
 * configGENERATE_RUN_TIME_STATS 1 for task loads. Your board implements the functions at the end of port.h. */
#include "../../port.h"
#include "port.h"

#include "FreeRTOS.h"
#include "task.h"
#if configUSE_TIMERS
#include "timers.h"
#endif

#include <string.h>

#if defined(configUSE_TRACE_FACILITY) && !configUSE_TRACE_FACILITY
#error "The agent needs configUSE_TRACE_FACILITY 1 in FreeRTOSConfig.h"
#endif

#if configUSE_MUTEXES
#define PRIORITY(status) (status)->uxBasePriority /* excludes a temporarily inherited priority */
#else
#define PRIORITY(status) (status)->uxCurrentPriority
#endif

static TaskStatus_t tasks[EDGE_FREERTOS_TASKS];
static char names[EDGE_FREERTOS_TASKS][configMAX_TASK_NAME_LEN];
static UBaseType_t task_count;
static bool is_overflowed; /* there are more tasks than fit in `tasks`, which keeps the last list that did fit */

/* List the tasks while the scheduler is suspended. Names are copied because the kernel frees them when a task is deleted. */
static void list_tasks(void) {
    vTaskSuspendAll();
    UBaseType_t count = uxTaskGetSystemState(tasks, EDGE_FREERTOS_TASKS, NULL); /* 0 if they do not fit: nothing is written */
    for (UBaseType_t i = 0; i < count; i++) {
        strncpy(names[i], tasks[i].pcTaskName, sizeof names[i] - 1);
        tasks[i].pcTaskName = names[i];
    }
    (void)xTaskResumeAll();
    is_overflowed = count == 0;
    if (!is_overflowed) task_count = count;
}

static const TaskStatus_t *get_status(uint32_t index) {
    if (index == 0) list_tasks();
    return !is_overflowed && index < task_count ? &tasks[index] : NULL;
}

static bool has_number(TaskHandle_t handle, UBaseType_t number) {
    TaskStatus_t status;
    vTaskGetInfo(handle, &status, pdFALSE, eReady); /* with a given state, this only copies fields */
    return status.xTaskNumber == number;
}

/* Return whether a previously listed task still exists, so that its lease can end while there are too many tasks to list. */
static bool still_exists(const TaskStatus_t *listed) {
#if defined(INCLUDE_xTaskGetHandle) && INCLUDE_xTaskGetHandle
    TaskHandle_t named = xTaskGetHandle(listed->pcTaskName);
    if (named == NULL) return false;
    if (named == listed->xHandle) return has_number(named, listed->xTaskNumber) && eTaskGetState(named) != eDeleted;
#endif
    /* The control block may have been freed, so it is only read. Task numbers are never reused, and the kernel reports these
     * two states only for a block that points to one of its own lists. A ready task is retried later. */
    if (!has_number(listed->xHandle, listed->xTaskNumber)) return false;
    eTaskState state = eTaskGetState(listed->xHandle);
    return state == eSuspended || state == eBlocked;
}

/* Refresh the list first: the handle of a deleted task could point to memory that has been reused. */
static TaskHandle_t find_handle(uint32_t number) {
    list_tasks();
    for (uint32_t i = 0; i < task_count; i++) {
        if (tasks[i].xTaskNumber == number) return !is_overflowed || still_exists(&tasks[i]) ? tasks[i].xHandle : NULL;
    }
    return NULL;
}

uint64_t edge_port_now_us(void) { return edge_freertos_now_us(); }
void edge_port_lock(void) { taskENTER_CRITICAL(); }
void edge_port_unlock(void) { taskEXIT_CRITICAL(); }
void edge_port_random(uint8_t *bytes, size_t size) { edge_freertos_random(bytes, size); }
bool edge_port_reset(void) { return edge_freertos_reset(); }

uint32_t edge_port_current(void) {
    TaskStatus_t status;
    vTaskGetInfo(NULL, &status, pdFALSE, eRunning);
    return (uint32_t)status.xTaskNumber;
}

void edge_port_system(edge_system *out) {
    *out = (edge_system){.system = "FreeRTOS " tskKERNEL_VERSION_NUMBER, .reset = edge_freertos_reset_reason(),
                             .is_trial = edge_freertos_is_trial(), .has_unlisted_tasks = is_overflowed};
}

bool edge_port_task(uint32_t index, edge_task *out) {
    static const edge_task_state STATES[] = {EDGE_READY, EDGE_READY, EDGE_WAITING, EDGE_SUSPENDED, EDGE_ENDED};
    const TaskStatus_t *status = get_status(index);
    if (status == NULL) return false;
    *out = (edge_task){
        .number = (uint32_t)status->xTaskNumber, .name = status->pcTaskName, .priority = (int32_t)PRIORITY(status),
        .state = status->eCurrentState <= eDeleted ? STATES[status->eCurrentState] : EDGE_ENDED,
        .stack_bytes = EDGE_UNKNOWN, .stack_free_bytes = (int32_t)(status->usStackHighWaterMark * sizeof(StackType_t)),
#if configGENERATE_RUN_TIME_STATS
        .runtime = (int64_t)status->ulRunTimeCounter,
#else
        .runtime = EDGE_UNKNOWN,
#endif
    };
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) {
#if configSUPPORT_DYNAMIC_ALLOCATION && defined(EDGE_FREERTOS_HEAP_STATS) /* needs heap_4.c or heap_5.c */
    HeapStats_t heap;
    if (index) return false;
    vPortGetHeapStats(&heap);
    *out = (edge_heap){
        .name = "main", .bytes = EDGE_UNKNOWN, .free = (int32_t)heap.xAvailableHeapSpaceInBytes,
        .lowest_free = (int32_t)heap.xMinimumEverFreeBytesRemaining,
        .largest_free = (int32_t)heap.xSizeOfLargestFreeBlockInBytes,
    };
    return true;
#else
    return (void)index, (void)out, false;
#endif
}

#if configUSE_TIMERS
static TimerHandle_t timers[EDGE_FREERTOS_TIMERS];

bool edge_freertos_timer(TimerHandle_t timer) {
    for (int i = 0; i < EDGE_FREERTOS_TIMERS; i++) {
        if (timers[i] == NULL) return timers[i] = timer, true;
    }
    return false;
}

bool edge_port_timer(uint32_t index, edge_timer *out) {
    TimerHandle_t timer = index < EDGE_FREERTOS_TIMERS ? timers[index] : NULL;
    if (timer == NULL) return false;
    TickType_t remaining = xTimerGetExpiryTime(timer) - xTaskGetTickCount(); /* the tick count may wrap around */
    *out = (edge_timer){.name = pcTimerGetName(timer), .left_ms = EDGE_UNKNOWN};
    if (uxTimerGetReloadMode(timer)) out->period_ms = (int64_t)xTimerGetPeriod(timer) * 1000 / configTICK_RATE_HZ;
    if (xTimerIsTimerActive(timer)) out->left_ms = (int64_t)remaining * 1000 / configTICK_RATE_HZ;
    return true;
}
#else
bool edge_port_timer(uint32_t index, edge_timer *out) { return (void)index, (void)out, false; }
#endif

bool edge_port_pool(uint32_t index, edge_pool *out) { return (void)index, (void)out, false; }

bool edge_port_suspend(uint32_t task, bool is_suspended) {
    TaskHandle_t handle = find_handle(task);
    if (handle == NULL) return false;
    if (is_suspended) vTaskSuspend(handle);
    else vTaskResume(handle);
    return true;
}

bool edge_port_priority(uint32_t task, int32_t priority) {
    TaskHandle_t handle = find_handle(task);
    if (handle == NULL || priority < 0 || priority >= (int32_t)configMAX_PRIORITIES) return false;
    vTaskPrioritySet(handle, (UBaseType_t)priority);
    return true;
}
