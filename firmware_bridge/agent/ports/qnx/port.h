#ifndef EDGE_QNX_PORT_H
#define EDGE_QNX_PORT_H

#include <stdbool.h>
#include <sys/types.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifndef EDGE_QNX_THREADS
#define EDGE_QNX_THREADS 64 /* further threads are not listed */
#endif

enum { EDGE_QNX_PROCESSES = 8 };

/* Report the threads of another process as "NAME.1", "NAME.2" … Return false if the process cannot be opened. */
bool edge_qnx_watch(const char *name, pid_t process);
bool edge_qnx_is_reset_wanted(void); /* if true, send the response and then call sysmgr_reboot() */

#ifdef __cplusplus
}
#endif

#endif
