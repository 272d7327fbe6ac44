/* A fake system whose time and tasks the test controls. */
#ifndef DESK_PORT_H
#define DESK_PORT_H

#include "agent.h"

enum { DESK_TASKS = 3, DESK_HEAPS = 9, DESK_POOLS = 4 };

extern uint64_t desk_now_us; /* the current time */
extern edge_task desk_tasks[DESK_TASKS];
extern uint32_t desk_task_count;
extern bool desk_controls_succeed; /* false: suspending, changing priorities and masking fail */
extern bool desk_is_masked;
extern uint32_t desk_system_calls_in_lock; /* calls of edge_port_system while the lock was held */
extern bool desk_is_reset;
extern bool desk_is_trial; /* the image is unconfirmed */

bool desk_mask(uint32_t number, bool is_masked); /* only for interrupt 7 */

#endif
