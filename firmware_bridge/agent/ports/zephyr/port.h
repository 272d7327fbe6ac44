#ifndef EDGE_ZEPHYR_PORT_H
#define EDGE_ZEPHYR_PORT_H

#include <stdbool.h>
#include <zephyr/kernel.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifndef EDGE_ZEPHYR_THREADS
#define EDGE_ZEPHYR_THREADS 32 /* further threads are not listed */
#endif

enum { EDGE_ZEPHYR_POOLS = 8, EDGE_ZEPHYR_TIMERS = 8 }; /* further pools and timers are not listed */

/* Register a pool or timer to report, because Zephyr does not list them. Return false if too many are registered. */
bool edge_zephyr_pool(const char *name, struct k_mem_slab *pool);
bool edge_zephyr_timer(const char *name, struct k_timer *timer);

/* Register the agent as a group of Zephyr's SMP server. Call it after edge_begin and edge_require_key. */
void edge_zephyr_serve(void);

#ifdef __cplusplus
}
#endif

#endif
