/* A mixer's board on the emulated mps2-an385, with deliberate faults: a missed deadline and a lock held by the wrong task. A
 * timer interrupt drives a counter. The board serves requests on its serial port. */
#include "agent.h"
#include "kernel.h"
#include "serial.h"
#include "string.h"

#define REGISTER(address) (*(volatile uint32_t *)(address))
enum { UART = 0x40004000, TIMER = 0x40000000, NVIC_ENABLE = 0xE000E100, NVIC_DISABLE = 0xE000E180, AIRCR = 0xE000ED0C };
enum { UART_DATA = 0, UART_STATE = 4, UART_CONTROL = 8, UART_INTERRUPT = 12, UART_RATE = 16 };
enum { UART_INPUT_IRQ = 0, TIMER_IRQ = 8 };

enum { PULSES, SPEED, POINTS };
enum { MIX, JOBS };
enum { BUS, LOCKS };
enum { INPUT, PULSE, INTERRUPTS };

static bool mask(uint32_t number, bool is_masked) {
    REGISTER(is_masked ? NVIC_DISABLE : NVIC_ENABLE) = 1U << number;
    return true;
}

static bool set_speed(uint16_t point, const edge_value *value) {
    if (value->type != EDGE_INT || value->is.whole < 0 || value->is.whole > 1500) return false;
    edge_set(point, *value);
    return true;
}

static const edge_point points[POINTS] = {{"pulses", "", NULL}, {"speed", "rpm", set_speed}};
static const edge_job jobs[JOBS] = {{"mix", 10000, 8000, NULL}};
static const char *const locks[LOCKS] = {"bus"};
static const edge_control controls[] = {{"radio", EDGE_SUSPEND | EDGE_PRIORITY}, {"timer", EDGE_MASK}};
static const edge_interrupt declared[INTERRUPTS] = {{"uart", UART_INPUT_IRQ}, {"timer", TIMER_IRQ}};
static edge_interrupt_state interrupt_states[INTERRUPTS];
static const edge_interrupts interrupts = {declared, interrupt_states, INTERRUPTS, mask};
static edge_point_state point_states[POINTS];
static edge_job_state job_states[JOBS];
static edge_lock_state lock_states[LOCKS];
static const edge_board board = {
    .name = "mixer 2.0", .points = points, .point_states = point_states, .jobs = jobs, .job_states = job_states,
    .locks = locks, .lock_states = lock_states, .controls = controls, .point_count = POINTS, .job_count = JOBS,
    .lock_count = LOCKS, .control_count = 2};

static lock bus;
static volatile uint32_t pulses;
static volatile uint8_t input[2048];
static volatile uint32_t input_end;

void uart_handler(void) {
    edge_interrupt_begins(INPUT);
    REGISTER(UART + UART_INTERRUPT) = 2;
    while (REGISTER(UART + UART_STATE) & 2) input[input_end++ % sizeof input] = (uint8_t)REGISTER(UART + UART_DATA);
    edge_interrupt_ends(INPUT);
}

void timer_handler(void) {
    edge_interrupt_begins(PULSE);
    REGISTER(TIMER + 12) = 1;
    pulses++;
    for (uint32_t begun = REGISTER(TIMER + 4); begun - REGISTER(TIMER + 4) < 50 * CYCLES_PER_US;) {}
    edge_interrupt_ends(PULSE);
}

/* Tasks, highest priority first */

static void take_bus(void) {
    edge_lock_wanted(BUS, tasks[running].priority);
    lock_take(&bus);
    edge_lock_taken(BUS, tasks[running].priority);
}

static void give_bus(void) {
    edge_lock_given(BUS);
    lock_give(&bus);
}

static void mix(void) { /* runs every 10 ms; every 20th run needs the bus */
    uint32_t due = (uint32_t)(now_us() / 1000);
    for (uint32_t cycle = 1;; cycle++) {
        edge_job_begins(MIX);
        if (cycle % 20 == 0) take_bus();
        work_us(200);
        if (cycle % 20 == 0) give_bus();
        edge_set(PULSES, (edge_value){.type = EDGE_INT, .is.whole = (int32_t)pulses});
        edge_job_ends(MIX);
        due += 10;
        int32_t remaining = (int32_t)(due - (uint32_t)(now_us() / 1000));
        sleep_ms(remaining > 0 ? (uint32_t)remaining : 1);
    }
}

__attribute__((unused)) static void radio(void) { /* does not use the bus, but preempts the task that holds it */
    for (;; sleep_ms(60)) work_us(15000);
}

__attribute__((unused)) static void record(void) { /* holds the bus for a long time */
    for (;; sleep_ms(5)) {
        take_bus();
        work_us(10000);
        give_bus();
    }
}

static void put(uint8_t byte) {
    while (REGISTER(UART + UART_STATE) & 1) {}
    REGISTER(UART + UART_DATA) = byte;
}

static void serve(void) {
    static edge_serial serial;
    static uint8_t reply[EDGE_MESSAGE_BYTES];
    edge_set(SPEED, (edge_value){.type = EDGE_INT, .is.whole = 600});
    for (uint32_t consumed = 0;; sleep_ms(2)) {
        while (consumed != input_end) {
            size_t size = edge_serial_take(&serial, input[consumed++ % sizeof input]);
            size_t reply_size = size ? edge_answer(serial.message + 2, size, reply, sizeof reply) : 0;
            if (reply_size) edge_serial_send(reply, reply_size, put);
        }
        edge_tick();
    }
}

/* The agent's port */

uint64_t edge_port_now_us(void) { return now_us(); }
void edge_port_lock(void) { interrupts_off(); }
void edge_port_unlock(void) { interrupts_on(); }
uint32_t edge_port_current(void) { return (uint32_t)running; }
void edge_port_random(uint8_t *bytes, size_t size) { while (size--) bytes[size] = (uint8_t)(REGISTER(TIMER + 4) * 167 + size); }

void edge_port_system(edge_system *out) {
    *out = (edge_system){.system = "test kernel", .reset = "power", .boot = 1, .is_low_urgent = false};
}

bool edge_port_task(uint32_t index, edge_task *out) {
    if (index >= (uint32_t)task_count) return false;
    const task *entry = &tasks[index];
    *out = (edge_task){
        .number = index, .name = entry->name, .priority = entry->priority,
        .state = entry->is_suspended ? EDGE_SUSPENDED : entry->wake_ms ? EDGE_SLEEPING : EDGE_READY,
        .stack_bytes = STACK_WORDS * 4, .stack_free_bytes = (int32_t)stack_free_bytes((int)index),
        .runtime = (int64_t)entry->ran_us,
    };
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) { return (void)index, (void)out, false; }
bool edge_port_timer(uint32_t index, edge_timer *out) { return (void)index, (void)out, false; }
bool edge_port_pool(uint32_t index, edge_pool *out) { return (void)index, (void)out, false; }

bool edge_port_suspend(uint32_t task, bool is_suspended) {
    tasks[task].is_suspended = is_suspended;
    return true;
}

bool edge_port_priority(uint32_t task, int32_t priority) {
    tasks[task].priority = priority;
    return true;
}

bool edge_port_reset(void) {
    REGISTER(AIRCR) = 0x05FA0004;
    return true;
}

/* Startup */

extern uint32_t loaded[], data_start[], data_end[], bss_start[], bss_end[];
void pendsv_handler(void);
void tick_handler(void);

void start(void) {
    memcpy(data_start, loaded, (size_t)((char *)data_end - (char *)data_start));
    memset(bss_start, 0, (size_t)((char *)bss_end - (char *)bss_start));
    REGISTER(UART + UART_RATE) = 217; /* 115,200 baud */
    REGISTER(UART + UART_CONTROL) = 11;
    REGISTER(TIMER + 8) = REGISTER(TIMER + 4) = CYCLES_PER_US * 5000; /* 200 Hz */
    REGISTER(TIMER) = 9;
    edge_begin(&board);
    edge_watch_interrupts(&interrupts);
    task_add("mix", 4, mix);
    task_add("answer", 3, serve);
#ifndef WITHOUT_FAULTS
    task_add("radio", 2, radio);
    task_add("record", 1, record);
#endif
    REGISTER(NVIC_ENABLE) = 1 << UART_INPUT_IRQ | 1 << TIMER_IRQ;
    kernel_run();
}

static void stop(void) { for (;;) {} }

__attribute__((section(".vectors"), used)) static const void *const vectors[] = {
    (void *)0x20400000, start, stop, stop, stop, stop, stop, 0, 0, 0, 0, stop, stop, 0, pendsv_handler, tick_handler,
    [16 + UART_INPUT_IRQ] = uart_handler, [16 + TIMER_IRQ] = timer_handler,
};
