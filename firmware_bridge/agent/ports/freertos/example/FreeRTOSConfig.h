/* Configuration for the kernel's POSIX port. */
#ifndef FREERTOS_CONFIG_H
#define FREERTOS_CONFIG_H

#define configUSE_PREEMPTION 1
#define configUSE_IDLE_HOOK 1
#define configUSE_TICK_HOOK 0
#define configTICK_RATE_HZ 200
#define configTICK_TYPE_WIDTH_IN_BITS TICK_TYPE_WIDTH_32_BITS
#define configMAX_PRIORITIES 4
#define configMINIMAL_STACK_SIZE 4096
#define configTOTAL_HEAP_SIZE (1 << 20)
#define INCLUDE_vTaskDelay 1
#define INCLUDE_xTaskGetCurrentTaskHandle 1

/* The agent needs these. */
#define configUSE_TRACE_FACILITY 1
#define INCLUDE_vTaskSuspend 1
#define INCLUDE_vTaskPrioritySet 1

#endif
