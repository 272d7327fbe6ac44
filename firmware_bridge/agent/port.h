/* The interface between the agent and the operating system. A port implements these functions; see `ports/`.
 * Only the agent's task may call them, except for edge_port_now_us, _lock, _unlock and _current. */
#ifndef EDGE_PORT_H
#define EDGE_PORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { EDGE_UNKNOWN = -1 }; /* for values that the system does not provide */

typedef enum { EDGE_READY, EDGE_WAITING, EDGE_SLEEPING, EDGE_SUSPENDED, EDGE_ENDED } edge_task_state;

typedef struct {
    uint32_t number;
    const char *name;
    int32_t priority; /* in the system's own numbering */
    edge_task_state state;
    int32_t stack_bytes, stack_free_bytes; /* stack_free_bytes is the lowest value so far */
    int64_t runtime; /* since boot, in any unit */
} edge_task;

typedef struct {
    const char *name;
    int64_t bytes, free, lowest_free, largest_free;
} edge_heap;

typedef struct {
    const char *name;
    int32_t block_bytes, blocks, free, lowest_free;
} edge_pool;

/* An interrupt that the firmware declares with edge_watch_interrupts. */
typedef struct {
    const char *name;
    uint32_t number; /* in the interrupt controller's own numbering */
} edge_interrupt;

typedef struct {
    const char *name;
    int64_t period_ms; /* 0: one-shot timer */
    int64_t left_ms;   /* EDGE_UNKNOWN: the timer is stopped */
} edge_timer;

typedef struct {
    const char *system;  /* "FreeRTOS 11.1" */
    const char *reset;   /* reason for the last reset: "power", "watchdog" … */
    uint32_t boot;       /* boot count; 0 if the board does not store it */
    bool is_low_urgent;  /* a lower number means a higher priority */
    bool is_trial;       /* the image is unconfirmed: the bootloader restores the previous one at the next boot */
    bool has_unlisted_tasks; /* the port's last task list was too small to hold all tasks */
} edge_system;

uint64_t edge_port_now_us(void); /* also called from the handlers of declared interrupts */
void edge_port_lock(void); /* held for a few instructions: disable interrupts or lock a mutex */
void edge_port_unlock(void);
uint32_t edge_port_current(void); /* number of the running task */
void edge_port_random(uint8_t *bytes, size_t size);
void edge_port_system(edge_system *found);

/* Get the item at `index`. Return false if `index` is past the last item, or if the system has no such items. */
bool edge_port_task(uint32_t index, edge_task *found);
bool edge_port_heap(uint32_t index, edge_heap *found);
bool edge_port_pool(uint32_t index, edge_pool *found);
bool edge_port_timer(uint32_t index, edge_timer *found);

/* These return false if the system cannot perform the operation. */
bool edge_port_suspend(uint32_t task, bool is_suspended);
bool edge_port_priority(uint32_t task, int32_t priority);
bool edge_port_reset(void); /* resets after a short delay, so that the response is still sent */

#ifdef __cplusplus
}
#endif

#endif
