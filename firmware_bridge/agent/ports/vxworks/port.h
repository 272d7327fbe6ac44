#ifndef EDGE_VXWORKS_PORT_H
#define EDGE_VXWORKS_PORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifndef EDGE_VXWORKS_TASKS
#define EDGE_VXWORKS_TASKS 64 /* further tasks are not listed */
#endif

bool edge_vxworks_begin(void);           /* call first, before edge_begin; false: no memory for a semaphore */
bool edge_vxworks_is_reset_wanted(void); /* if true, send the response and then call reboot(BOOT_NORMAL) */

/* Your board implements these functions. */
uint64_t edge_vxworks_now_us(void);                    /* from the timestamp timer: a tick is too coarse to time jobs */
void edge_vxworks_random(uint8_t *bytes, size_t size); /* from the board's random number generator; signed changes depend on it */
const char *edge_vxworks_reset_reason(void);           /* "power", "watchdog" … */

#ifdef __cplusplus
}
#endif

#endif
