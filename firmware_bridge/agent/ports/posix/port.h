#ifndef EDGE_POSIX_PORT_H
#define EDGE_POSIX_PORT_H

#include <stdbool.h>
#include <time.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { EDGE_POSIX_THREADS = 32, EDGE_POSIX_TIMERS = 8 };

void edge_posix_thread(const char *name); /* registers the calling thread as a task */
void edge_posix_timer(const char *name, timer_t timer);
bool edge_posix_is_reset_wanted(void);

#ifdef __cplusplus
}
#endif

#endif
