#include "kernel.h"
#include "string.h"

#define REGISTER(address) (*(volatile uint32_t *)(address))
enum { SYST_CSR = 0xE000E010, SYST_RVR = 0xE000E014, SYST_CVR = 0xE000E018, ICSR = 0xE000ED04, SHPR3 = 0xE000ED20 };
enum { PENDSV_SET = 1 << 28, TICK_PENDING = 1 << 26, UNUSED_WORD = 0xA5A5A5A5 };

task tasks[TASKS_MAX];
int task_count = 1, running; /* task 0 is the idle task */
static uint32_t stacks[TASKS_MAX][STACK_WORDS] __attribute__((aligned(8)));
static volatile uint32_t ticks;
static int depth;

void interrupts_off(void) {
    __asm volatile("cpsid i" ::: "memory");
    depth++;
}

void interrupts_on(void) {
    if (--depth == 0) __asm volatile("cpsie i" ::: "memory");
}

uint64_t now_us(void) {
    static uint64_t total_ms, last; /* `ticks` is the low half of total_ms */
    interrupts_off();
    uint32_t remaining = REGISTER(SYST_CVR), ms = ticks;
    if (REGISTER(ICSR) & TICK_PENDING) remaining = REGISTER(SYST_CVR), ms++;
    total_ms += (uint64_t)(int32_t)(ms - (uint32_t)total_ms); /* negative in a handler that has preempted the tick's */
    uint64_t result = total_ms * 1000 + (CYCLES_PER_US * 1000 - 1 - remaining) / CYCLES_PER_US;
    if (result < last) result = last; /* the emulator's counter wraps before its interrupt arrives */
    last = result;
    interrupts_on();
    return result;
}

static void on_task_return(void) { for (;;) sleep_ms(1000); }

void task_add(const char *name, int priority, void (*run)(void)) {
    uint32_t *stack = stacks[task_count];
    for (int i = 0; i < STACK_WORDS; i++) stack[i] = UNUSED_WORD;
    stack += STACK_WORDS - 16;
    memset(stack, 0, 16 * sizeof *stack);
    stack[13] = (uint32_t)on_task_return;
    stack[14] = (uint32_t)run;
    stack[15] = 1u << 24; /* Thumb */
    tasks[task_count++] = (task){.stack = stack, .name = name, .priority = priority};
}

uint32_t stack_free_bytes(int index) {
    uint32_t words = 0;
    while (words < STACK_WORDS && stacks[index][words] == UNUSED_WORD) words++;
    return words * 4;
}

static void reschedule(void) { REGISTER(ICSR) = PENDSV_SET; }

/* Return the stack of the next task to run. Called from the context switch. */
__attribute__((used)) static uint32_t *next_stack(uint32_t *stack) {
    uint64_t now = now_us();
    tasks[running].stack = stack;
    tasks[running].ran_us += now - tasks[running].since_us;
    int best = 0; /* idle is always ready */
    for (int i = 1; i < task_count; i++) {
        if (!tasks[i].wake_ms && !tasks[i].is_suspended && tasks[i].priority > tasks[best].priority) best = i;
    }
    /* Round robin among tasks of equal priority */
    for (int step = 1; step < task_count; step++) {
        int i = (running + step) % task_count;
        if (!tasks[i].wake_ms && !tasks[i].is_suspended && tasks[i].priority == tasks[best].priority) { best = i; break; }
    }
    running = best;
    tasks[best].since_us = now;
    return tasks[best].stack;
}

__attribute__((naked)) void pendsv_handler(void) {
    __asm volatile("mrs r0, psp\n stmdb r0!, {r4-r11}\n push {r4, lr}\n bl next_stack\n pop {r4, lr}\n"
                   "ldmia r0!, {r4-r11}\n msr psp, r0\n bx lr");
}

void tick_handler(void) {
    ticks++;
    for (int i = 0; i < task_count; i++) {
        if (tasks[i].wake_ms && (int32_t)(ticks - tasks[i].wake_ms) >= 0) tasks[i].wake_ms = 0;
    }
    reschedule();
}

void sleep_ms(uint32_t ms) {
    interrupts_off();
    tasks[running].wake_ms = ticks + ms ? ticks + ms : 1;
    reschedule();
    interrupts_on();
    __asm volatile("isb");
}

static uint64_t run_time_us(void) {
    interrupts_off(); /* a context switch changes both fields */
    uint64_t result = tasks[running].ran_us + now_us() - tasks[running].since_us;
    interrupts_on();
    return result;
}

void work_us(uint32_t us) {
    uint64_t end_us = run_time_us() + us;
    while (run_time_us() < end_us) {}
}

void lock_take(lock *lock) {
    for (;;) {
        interrupts_off();
        bool is_free = !lock->owner;
        if (is_free) lock->owner = running + 1;
        interrupts_on();
        if (is_free) return;
        sleep_ms(1);
    }
}

void lock_give(lock *lock) { lock->owner = 0; }

void kernel_run(void) {
    uint32_t *stack = stacks[0];
    for (int i = 0; i < STACK_WORDS; i++) stack[i] = UNUSED_WORD;
    tasks[0] = (task){.name = "idle", .priority = -1};
    REGISTER(SHPR3) = 0x80FF0000; /* the context switch has the lowest interrupt priority */
    REGISTER(SYST_RVR) = CYCLES_PER_US * 1000 - 1;
    REGISTER(SYST_CVR) = 0;
    __asm volatile("msr psp, %0\n msr control, %1\n isb" ::"r"(stack + STACK_WORDS), "r"(2) : "memory");
    REGISTER(SYST_CSR) = 7; /* last, because the first tick switches from the process stack */
    for (;;) __asm volatile("wfi");
}
