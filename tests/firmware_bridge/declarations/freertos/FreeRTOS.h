/* The declarations that the agent's port uses, following the kernel reference on freertos.org. */
#ifndef FREERTOS_H
#define FREERTOS_H

#include <stddef.h>
#include <stdint.h>

typedef long BaseType_t;
typedef unsigned long UBaseType_t;
typedef uint32_t StackType_t, TickType_t;

#define pdFALSE ((BaseType_t)0)
#define configMAX_TASK_NAME_LEN 16
#define configMAX_PRIORITIES 8
#define configUSE_MUTEXES 1
#define configUSE_TIMERS 1
#define configTICK_RATE_HZ 100
#define configGENERATE_RUN_TIME_STATS 1
#define configSUPPORT_DYNAMIC_ALLOCATION 1

typedef struct {
    size_t xAvailableHeapSpaceInBytes, xSizeOfLargestFreeBlockInBytes, xSizeOfSmallestFreeBlockInBytes, xNumberOfFreeBlocks,
        xMinimumEverFreeBytesRemaining, xNumberOfSuccessfulAllocations, xNumberOfSuccessfulFrees;
} HeapStats_t;

void vPortGetHeapStats(HeapStats_t *stats);

#endif
