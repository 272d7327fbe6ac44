#ifndef EDGE_FREERTOS_PORT_H
#define EDGE_FREERTOS_PORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifndef EDGE_FREERTOS_TASKS
#define EDGE_FREERTOS_TASKS 16 /* with more tasks, none is listed, and the gateway reports that this limit is too low */
#endif

enum { EDGE_FREERTOS_TIMERS = 8 };

struct tmrTimerControl;
bool edge_freertos_timer(struct tmrTimerControl *timer); /* registers a timer to report; needs configUSE_TIMERS */

/* Serve the agent over UDP in the calling task, one request per tick. `address` is a local IPv4 address in host byte order, or
 * 0 for all. It returns only if the port cannot be opened. It needs server.c. */
void edge_freertos_serve(uint32_t address, uint16_t port);

/* Your board implements these functions. */
uint64_t edge_freertos_now_us(void);                  /* since boot, for example from a 1 MHz timer; must work in handlers */
void edge_freertos_random(uint8_t *bytes, size_t size); /* from the board's random number generator; signed changes depend on it */
const char *edge_freertos_reset_reason(void);         /* from the status register: "power", "watchdog" … */
bool edge_freertos_reset(void);                       /* resets within 0.1 s; returns false if it cannot */
bool edge_freertos_is_trial(void);                    /* whether the image is on probation; false without a bootloader */

#ifdef __cplusplus
}
#endif

#endif
