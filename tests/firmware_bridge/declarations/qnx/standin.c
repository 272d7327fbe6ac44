/* Tests the port against a QNX stub: process 77 has threads 1 and 3, one of which ends. Linked with --wrap=open. */
#include "../is.h"
#include "port.h"
#include "ports/qnx/port.h"

#include <devctl.h>
#include <errno.h>
#include <string.h>
#include <sys/neutrino.h>
#include <sys/procfs.h>
#include <sys/states.h>

static int last_thread = 3, priority = 10;

int __real_open(const char *path, int flags, ...);
int __wrap_open(const char *path, int flags, ...) {
    if (strncmp(path, "/proc/", 6)) return __real_open(path, flags);
    return strcmp(path, "/proc/77/ctl") ? -1 : 1077;
}

int devctl(int file, int command, void *data, size_t size, int *info) {
    procfs_status *status = data;
    IS(file == 1077 && command == DCMD_PROC_TIDSTATUS && size == sizeof *status && info == NULL);
    if (status->tid > last_thread) return ESRCH;
    int tid = status->tid == 2 ? 3 : status->tid;
    *status = (procfs_status){.pid = 77, .tid = tid, .stksize = 4096, .priority = 60, .real_priority = (uint8_t)priority,
                              .state = tid == 1 ? STATE_RECEIVE : STATE_RUNNING, .sutime = 5000000000};
    return EOK;
}

int SchedSet(pid_t process, int thread, int policy, const struct sched_param *parameters) {
    if (process != 77 || thread != 3 || policy != SCHED_NOCHANGE || parameters->sched_priority > 255) return -1;
    priority = parameters->sched_priority;
    return SCHED_RR; /* anything but -1 is success */
}

int main(void) {
    edge_task task;
    uint8_t nonce[16] = {0}, zeros[16] = {0};
    IS(!edge_qnx_watch("other", 78) && edge_qnx_watch("mixer", 77));
    IS(edge_port_task(0, &task) && !strcmp(task.name, "mixer.1") && task.state == EDGE_WAITING);
    IS(edge_port_task(1, &task) && !strcmp(task.name, "mixer.3") && task.state == EDGE_READY);
    IS(task.priority == 10 && task.runtime == 5000000000 && !edge_port_task(2, &task));
    IS(edge_port_priority(task.number, 12) && priority == 12 && !edge_port_priority(task.number, 999));
    last_thread = 1;
    IS(!edge_port_priority(task.number, 13) && priority == 12);
    edge_port_random(nonce, sizeof nonce);
    IS(memcmp(nonce, zeros, sizeof nonce) && edge_port_now_us());
    return !edge_port_reset() || !edge_qnx_is_reset_wanted();
}
