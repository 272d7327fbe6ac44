/* The FreeRTOS example's slots and UDP server on the Linux port, with a signal as an interrupt, for tests without the kernel. */
#define _DEFAULT_SOURCE
#include "ports/freertos/example/slots.h"
#include "ports/freertos/port.h"
#include "ports/posix/port.h"

#include "task.h"

#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

static char **arguments;

static void pulse_handler(int number) {
    edge_interrupt_begins(0);
    (void)number;
    edge_interrupt_ends(0);
}

static bool mask(uint32_t number, bool is_masked) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, (int)number);
    return !sigprocmask(is_masked ? SIG_BLOCK : SIG_UNBLOCK, &signals, NULL);
}

void vTaskDelay(TickType_t ticks) {
    if (edge_posix_is_reset_wanted()) signal(SIGALRM, SIG_IGN), execv(arguments[0], arguments), abort();
    usleep(ticks * 1000);
}

int main(int argc, char **argv) {
    static const edge_control controls[] = {{"pulse", EDGE_MASK}};
    static const edge_board board = {.name = "meter " VERSION, .controls = controls, .control_count = 1, .trial_ms = TRIAL_MS};
    static const edge_interrupt declared[] = {{"pulse", SIGALRM}};
    static edge_interrupt_state states[1];
    static const edge_interrupts interrupts = {declared, states, 1, mask};
    static uint8_t key[EDGE_KEY_BYTES];
    arguments = argv;
    memset(key, 0x5F, sizeof key);
    edge_posix_thread("agent");
    edge_begin(&board);
    if (argc > 2) edge_require_key(key);
    edge_watch_interrupts(&interrupts);
    edge_allow_updates(&slots);
    signal(SIGALRM, pulse_handler);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 20000}, {0, 20000}}, NULL);
    edge_freertos_serve(INADDR_LOOPBACK, (uint16_t)atoi(argv[1]));
    return 1;
}
