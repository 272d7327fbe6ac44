/* A small preemptive kernel for the emulated board mps2-an385: priorities, sleep, locks without inheritance. */
#ifndef KERNEL_H
#define KERNEL_H
#include <stdbool.h>
#include <stdint.h>

enum { TASKS_MAX = 8, STACK_WORDS = 512, CYCLES_PER_US = 25 };

typedef struct {
    uint32_t *stack; /* must be first: the context switch expects it there */
    const char *name;
    int priority;    /* a higher number runs first */
    uint32_t wake_ms;  /* 0: ready */
    bool is_suspended;
    uint64_t ran_us, since_us;
} task;

typedef struct {
    volatile int owner; /* 0: free, otherwise the task's index + 1 */
} lock;

extern task tasks[TASKS_MAX];
extern int task_count, running;

void task_add(const char *name, int priority, void (*run)(void));
void kernel_run(void);
void sleep_ms(uint32_t ms);
void work_us(uint32_t us); /* busy-waits until this task has used that much processor time */
void lock_take(lock *lock);
void lock_give(lock *lock);
uint64_t now_us(void);
uint32_t stack_free_bytes(int index);
void interrupts_off(void);
void interrupts_on(void);
#endif
