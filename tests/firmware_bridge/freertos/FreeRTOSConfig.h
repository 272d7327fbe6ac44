/* Configuration for the kernel's POSIX and Cortex-M3 ports, with the options that the agent's README lists. */
#ifndef FREERTOS_CONFIG_H
#define FREERTOS_CONFIG_H

#ifdef __arm__
#define configCPU_CLOCK_HZ 25000000
#define configMAX_SYSCALL_INTERRUPT_PRIORITY 0x80
#define configTOTAL_HEAP_SIZE (1 << 20)
#define configASSERT(condition) while (!(condition)) __builtin_trap()
#else
#include <assert.h>
#define configTOTAL_HEAP_SIZE (4 << 20)
#define configASSERT(condition) assert(condition)
#define configGENERATE_RUN_TIME_STATS 1
#endif

#define configUSE_PREEMPTION 1
#define configUSE_IDLE_HOOK 1
#define configUSE_TICK_HOOK 0
#define configTICK_RATE_HZ 200
#define configTICK_TYPE_WIDTH_IN_BITS TICK_TYPE_WIDTH_32_BITS
#define configMAX_PRIORITIES 8
#define configMINIMAL_STACK_SIZE 4096
#define configUSE_MUTEXES 1
#define configUSE_TIMERS 1
#define configTIMER_TASK_PRIORITY 6
#define configTIMER_QUEUE_LENGTH 4
#define configTIMER_TASK_STACK_DEPTH configMINIMAL_STACK_SIZE
#define INCLUDE_vTaskDelay 1
#define INCLUDE_vTaskDelete 1
#define INCLUDE_uxTaskPriorityGet 1
#define INCLUDE_xTaskGetSchedulerState 1

#define configUSE_TRACE_FACILITY 1
#define INCLUDE_vTaskSuspend 1
#define INCLUDE_vTaskPrioritySet 1

#endif
