#ifndef TASK_H
#define TASK_H

#include "FreeRTOS.h"

#define tskKERNEL_VERSION_NUMBER "V11.1.0"

typedef struct desk_task *TaskHandle_t;
typedef enum { eRunning, eReady, eBlocked, eSuspended, eDeleted, eInvalid } eTaskState;

typedef struct {
    TaskHandle_t xHandle;
    const char *pcTaskName;
    UBaseType_t xTaskNumber;
    eTaskState eCurrentState;
    UBaseType_t uxCurrentPriority, uxBasePriority;
    uint32_t ulRunTimeCounter;
    StackType_t *pxStackBase;
    uint16_t usStackHighWaterMark;
} TaskStatus_t;

UBaseType_t uxTaskGetSystemState(TaskStatus_t *out, UBaseType_t capacity, uint32_t *total);
void vTaskGetInfo(TaskHandle_t task, TaskStatus_t *out, BaseType_t get_free_stack, eTaskState state);
eTaskState eTaskGetState(TaskHandle_t task);
void vTaskDelay(TickType_t ticks);
void vTaskSuspendAll(void);
TickType_t xTaskGetTickCount(void);
BaseType_t xTaskResumeAll(void);
void vTaskSuspend(TaskHandle_t task);
void vTaskResume(TaskHandle_t task);
void vTaskPrioritySet(TaskHandle_t task, UBaseType_t priority);
void desk_critical(int delta);
#define taskENTER_CRITICAL() desk_critical(1)
#define taskEXIT_CRITICAL() desk_critical(-1)

#endif
