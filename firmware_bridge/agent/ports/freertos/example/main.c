/* A flow meter's firmware on FreeRTOS, as a Linux program with an interrupt and updates. `./bootloader PORT [KEY]` runs it, and
 * it serves UDP on 127.0.0.1. KEY is 64 hexadecimal digits. As in the kernel's POSIX port, an interrupt is a signal. */
#define _DEFAULT_SOURCE
#include "agent.h"
#include "ports/freertos/port.h"
#include "slots.h"

#include "FreeRTOS.h"
#include "task.h"

#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { LITRES, POINTS };
enum { PULSE, INTERRUPTS };
enum { PULSE_SIGNAL = SIGUSR2, PULSES_PER_LITRE = 10 };

static volatile sig_atomic_t pulses;
static char **arguments;

/* The interrupt */

static void pulse_handler(int number) {
    edge_interrupt_begins(PULSE);
    (void)number;
    pulses++;
    edge_interrupt_ends(PULSE);
}

static bool mask(uint32_t number, bool is_masked) { /* on a Cortex-M: NVIC_DisableIRQ or NVIC_EnableIRQ */
    struct sigaction action = {.sa_handler = is_masked ? SIG_IGN : pulse_handler};
    sigfillset(&action.sa_mask);
    return !sigaction((int)number, &action, NULL);
}

static bool start_pulses(void) {
    timer_t timer;
    struct itimerspec interval = {.it_interval.tv_nsec = 20000000, .it_value.tv_nsec = 20000000};
    return mask(PULSE_SIGNAL, false)
           && !timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_notify = SIGEV_SIGNAL, .sigev_signo = PULSE_SIGNAL}, &timer)
           && !timer_settime(timer, 0, &interval, NULL);
}

/* What the agent knows about the board */

static const edge_point points[POINTS] = {{"litres", "l", NULL}};
static edge_point_state point_states[POINTS];
static const edge_control controls[] = {{"pulse", EDGE_MASK}};
static const edge_board board = {
    .name = "meter " VERSION, .points = points, .point_states = point_states, .point_count = POINTS, .controls = controls,
    .control_count = 1, .trial_ms = TRIAL_MS};

static const edge_interrupt declared[INTERRUPTS] = {{"pulse", PULSE_SIGNAL}};
static edge_interrupt_state interrupt_states[INTERRUPTS];
static const edge_interrupts interrupts = {.declared = declared, .states = interrupt_states, .count = INTERRUPTS, .mask = mask};

/* What the port needs from the board */

static volatile bool is_reset_requested;

uint64_t edge_freertos_now_us(void) {
    static uint64_t boot_us;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    uint64_t now_us = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    if (!boot_us) boot_us = now_us;
    return now_us - boot_us;
}

void edge_freertos_random(uint8_t *bytes, size_t size) {
    if (getentropy(bytes, size)) abort();
}

const char *edge_freertos_reset_reason(void) { return "started"; }
bool edge_freertos_reset(void) { return is_reset_requested = true; }
bool edge_freertos_is_trial(void) { return slots.next_boot() == EDGE_BOOT_REVERT; }

/* Tasks */

void vApplicationIdleHook(void) { usleep(5000); }

static void measure(void *unused) {
    (void)unused;
    for (; !is_reset_requested; vTaskDelay(pdMS_TO_TICKS(20)))
        edge_set(LITRES, (edge_value){.type = EDGE_INT, .is.whole = pulses / PULSES_PER_LITRE});
    vTaskDelay(pdMS_TO_TICKS(50)); /* for the response */
    taskENTER_CRITICAL();
    execv(arguments[0], arguments);
    perror("reset");
    exit(1);
}

static void serve(void *unused) {
    (void)unused;
    edge_freertos_serve(INADDR_LOOPBACK, (uint16_t)atoi(arguments[1])); /* on a board: INADDR_ANY and 1337 */
    perror("the agent's UDP port");
    exit(1);
}

int main(int argc, char **argv) {
    static uint8_t key[EDGE_KEY_BYTES];
    bool has_key = argc == 3 && strlen(argv[2]) == 2 * sizeof key && !argv[2][strspn(argv[2], "0123456789abcdefABCDEF")];
    if (argc != 2 && !has_key) return fputs("usage: ./bootloader PORT [KEY of 64 hexadecimal digits]\n", stderr), 2;
    for (size_t i = 0; has_key && i < sizeof key; i++) sscanf(argv[2] + 2 * i, "%2hhx", &key[i]);
    arguments = argv;
    edge_begin(&board);
    if (has_key) edge_require_key(key);
    edge_watch_interrupts(&interrupts);
    edge_allow_updates(&slots);
    if (!start_pulses()) return perror("timer"), 1;
    xTaskCreate(measure, "measure", configMINIMAL_STACK_SIZE, NULL, 2, NULL);
    xTaskCreate(serve, "agent", configMINIMAL_STACK_SIZE, NULL, 1, NULL);
    vTaskStartScheduler();
    return 1;
}
