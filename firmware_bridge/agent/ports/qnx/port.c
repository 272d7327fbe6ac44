/* Port for QNX OS 8, as a process that monitors other processes. It needs the ability to read their /proc/PID/ctl, and
 * PROCMGR_AID_SCHEDULE to change priorities. Written from public manuals; never run on the real system. */
#include "../../port.h"
#include "port.h"

#include <devctl.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/neutrino.h>
#include <sys/procfs.h>
#include <sys/states.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

typedef struct {
    const char *name;
    pid_t process;
    int control; /* file descriptor of /proc/PID/ctl */
} watched_process;

typedef struct {
    procfs_status status;
    uint32_t process_index;
} thread;

static watched_process processes[EDGE_QNX_PROCESSES];
static thread threads[EDGE_QNX_THREADS];
static uint32_t process_count, thread_count;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static bool is_reset_requested;

bool edge_qnx_watch(const char *name, pid_t process) {
    char path[32];
    if (process_count == EDGE_QNX_PROCESSES) return false;
    snprintf(path, sizeof path, "/proc/%d/ctl", (int)process);
    int control = open(path, O_RDONLY);
    if (control < 0) return false;
    processes[process_count++] = (watched_process){name, process, control};
    return true;
}

bool edge_qnx_is_reset_wanted(void) { return is_reset_requested; }

static void list_threads(void) {
    thread_count = 0;
    for (uint32_t process_index = 0; process_index < process_count; process_index++) {
        procfs_status status = {.tid = 1};
        /* If this thread no longer exists, devctl returns the next one. */
        while (thread_count < EDGE_QNX_THREADS
               && devctl(processes[process_index].control, DCMD_PROC_TIDSTATUS, &status, sizeof status, NULL) == EOK) {
            threads[thread_count++] = (thread){status, process_index};
            status.tid++;
        }
    }
}

static uint32_t task_number(const thread *entry) {
    return (entry->process_index + 1) << 16 | ((uint32_t)entry->status.tid & 0xFFFF);
}

uint64_t edge_port_now_us(void) {
    struct timespec now = {0};
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

void edge_port_lock(void) { pthread_mutex_lock(&lock); }
void edge_port_unlock(void) { pthread_mutex_unlock(&lock); }
uint32_t edge_port_current(void) { return 0; } /* never a monitored thread */
bool edge_port_reset(void) { return is_reset_requested = true; }

void edge_port_random(uint8_t *bytes, size_t size) {
    int source = open("/dev/urandom", O_RDONLY);
    while (size) {
        ssize_t received = source < 0 ? -1 : read(source, bytes, size);
        if (received <= 0) {
            perror("agent: /dev/urandom, which the service `random` gives");
            exit(1); /* a predictable nonce would allow changes to be replayed */
        }
        bytes += received;
        size -= (size_t)received;
    }
    close(source);
}

void edge_port_system(edge_system *out) {
    static char system[96];
    struct utsname kernel;
    if (!system[0] && uname(&kernel) >= 0) snprintf(system, sizeof system, "%.16s %.64s", kernel.sysname, kernel.release);
    *out = (edge_system){.system = system, .reset = "",
                           .has_unlisted_tasks = thread_count == EDGE_QNX_THREADS}; /* a full list may be truncated */
}

static edge_task_state to_task_state(int state) {
    switch (state) {
    case STATE_RUNNING:
    case STATE_READY: return EDGE_READY;
    case STATE_STOPPED: return EDGE_SUSPENDED;
    case STATE_NANOSLEEP: return EDGE_SLEEPING;
    case STATE_DEAD: return EDGE_ENDED;
    default: return EDGE_WAITING;
    }
}

bool edge_port_task(uint32_t index, edge_task *out) {
    static char name[33];
    if (index == 0) list_threads();
    if (index >= thread_count) return false;
    const thread *entry = &threads[index];
    snprintf(name, sizeof name, "%.24s.%d", processes[entry->process_index].name, (int)entry->status.tid);
    *out = (edge_task){
        .number = task_number(entry), .name = name, .priority = entry->status.real_priority, /* excludes temporary boosts */
        .state = to_task_state(entry->status.state), .stack_bytes = (int32_t)entry->status.stksize,
        .stack_free_bytes = EDGE_UNKNOWN, .runtime = (int64_t)entry->status.sutime,
    };
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) { return (void)index, (void)out, false; }
bool edge_port_pool(uint32_t index, edge_pool *out) { return (void)index, (void)out, false; }
bool edge_port_timer(uint32_t index, edge_timer *out) { return (void)index, (void)out, false; }

/* Not supported: QNX allows only debuggers to hold threads through /proc. */
bool edge_port_suspend(uint32_t task, bool is_suspended) { return (void)task, (void)is_suspended, false; }

bool edge_port_priority(uint32_t number, int32_t priority) {
    list_threads();
    for (uint32_t i = 0; i < thread_count; i++) {
        const thread *entry = &threads[i];
        struct sched_param parameters = {.sched_priority = priority};
        if (task_number(entry) != number) continue;
        return SchedSet(processes[entry->process_index].process, (int)entry->status.tid, SCHED_NOCHANGE, &parameters) != -1;
    }
    return false;
}
