/* FreeRTOS on the emulated mps2-an385. The timer's interrupt has a higher priority than the kernel may use, so critical
 * sections do not hold it back. The board serves requests on its serial port. */
#include "agent.h"
#include "ports/freertos/port.h"
#include "serial.h"

#include "FreeRTOS.h"
#include "task.h"

#include <string.h>

#define REGISTER(address) (*(volatile uint32_t *)(address))
enum { UART = 0x40004000, TIMER = 0x40000000, CLOCK = 0x40001000 };
enum { NVIC_ENABLE = 0xE000E100, NVIC_DISABLE = 0xE000E180, NVIC_PRIORITY = 0xE000E400 };
enum { UART_DATA = 0, UART_STATE = 4, UART_CONTROL = 8, UART_INTERRUPT = 12, UART_RATE = 16 };
enum { TIMER_VALUE = 4, TIMER_RELOAD = 8, TIMER_INTERRUPT = 12, CYCLES_PER_US = 25 };
enum { UART_INPUT_IRQ = 0, TIMER_IRQ = 8 };
enum { INPUT, PULSE, INTERRUPTS };

static volatile uint32_t pulses, input_end;
static volatile uint8_t input[2048];

static bool mask(uint32_t number, bool is_masked) {
    REGISTER(is_masked ? NVIC_DISABLE : NVIC_ENABLE) = 1U << number;
    return true;
}

static const edge_point points[] = {{"pulses", "", NULL}};
static const edge_interrupt declared[INTERRUPTS] = {{"uart", UART_INPUT_IRQ}, {"timer", TIMER_IRQ}};
static const edge_control controls[] = {{"timer", EDGE_MASK}};
static edge_point_state point_states[1];
static edge_interrupt_state interrupt_states[INTERRUPTS];
static const edge_interrupts interrupts = {declared, interrupt_states, INTERRUPTS, mask};
static const edge_board board = {
    .name = "counter 1.0", .points = points, .point_states = point_states, .point_count = 1, .controls = controls,
    .control_count = 1};

uint64_t edge_freertos_now_us(void) {
    static uint64_t cycles;
    uint32_t was_disabled;
    __asm volatile("mrs %0, primask\n cpsid i" : "=r"(was_disabled)::"memory");
    uint64_t now = cycles += (uint32_t)(~REGISTER(CLOCK + TIMER_VALUE) - (uint32_t)cycles);
    __asm volatile("msr primask, %0" ::"r"(was_disabled) : "memory");
    return now / CYCLES_PER_US;
}

void edge_freertos_random(uint8_t *bytes, size_t size) { memset(bytes, 1, size); }
const char *edge_freertos_reset_reason(void) { return "power"; }
bool edge_freertos_reset(void) { return false; }
bool edge_freertos_is_trial(void) { return false; }
void vApplicationIdleHook(void) { __asm volatile("wfi"); }

static void uart_handler(void) {
    edge_interrupt_begins(INPUT);
    REGISTER(UART + UART_INTERRUPT) = 2;
    while (REGISTER(UART + UART_STATE) & 2) input[input_end++ % sizeof input] = (uint8_t)REGISTER(UART + UART_DATA);
    edge_interrupt_ends(INPUT);
}

static void timer_handler(void) {
    edge_interrupt_begins(PULSE);
    REGISTER(TIMER + TIMER_INTERRUPT) = 1;
    pulses++;
    for (uint64_t end_us = edge_freertos_now_us() + 50; edge_freertos_now_us() < end_us;) {}
    edge_interrupt_ends(PULSE);
}

static void put(uint8_t byte) {
    while (REGISTER(UART + UART_STATE) & 1) {}
    REGISTER(UART + UART_DATA) = byte;
}

static void serve(void *unused) {
    static edge_serial serial;
    static uint8_t reply[EDGE_MESSAGE_BYTES];
    (void)unused;
    REGISTER(NVIC_ENABLE) = 1 << UART_INPUT_IRQ | 1 << TIMER_IRQ;
    for (uint32_t consumed = 0;; vTaskDelay(1)) {
        edge_set(0, (edge_value){.type = EDGE_INT, .is.whole = (int32_t)pulses});
        while (consumed != input_end) {
            size_t size = edge_serial_take(&serial, input[consumed++ % sizeof input]);
            size_t reply_size = size ? edge_answer(serial.message + 2, size, reply, sizeof reply) : 0;
            if (reply_size) edge_serial_send(reply, reply_size, put);
        }
        edge_tick();
    }
}

extern uint32_t loaded[], data_start[], data_end[], bss_start[], bss_end[];
void vPortSVCHandler(void);
void xPortPendSVHandler(void);
void xPortSysTickHandler(void);

void start(void) {
    memcpy(data_start, loaded, (size_t)((char *)data_end - (char *)data_start));
    memset(bss_start, 0, (size_t)((char *)bss_end - (char *)bss_start));
    REGISTER(UART + UART_RATE) = 217; /* 115,200 baud */
    REGISTER(UART + UART_CONTROL) = 11;
    REGISTER(NVIC_PRIORITY) = configMAX_SYSCALL_INTERRUPT_PRIORITY; /* the UART's; the timer keeps the highest */
    REGISTER(CLOCK + TIMER_RELOAD) = REGISTER(CLOCK + TIMER_VALUE) = UINT32_MAX;
    REGISTER(CLOCK) = 1;
    REGISTER(TIMER + TIMER_RELOAD) = REGISTER(TIMER + TIMER_VALUE) = CYCLES_PER_US * 5000; /* 200 Hz */
    REGISTER(TIMER) = 9;
    edge_begin(&board);
    edge_watch_interrupts(&interrupts);
    xTaskCreate(serve, "agent", configMINIMAL_STACK_SIZE, NULL, 3, NULL);
    vTaskStartScheduler();
}

static void stop(void) { for (;;) {} }

__attribute__((section(".vectors"), used)) static const void *const vectors[] = {
    (void *)0x20400000, start, stop, stop, stop, stop, stop, 0, 0, 0, 0, vPortSVCHandler, stop, 0, xPortPendSVHandler,
    xPortSysTickHandler, [16 + UART_INPUT_IRQ] = uart_handler, [16 + TIMER_IRQ] = timer_handler,
};
