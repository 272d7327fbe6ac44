/* Port that reports the threads of a Linux program as tasks: for trying the agent on a PC, and for controllers that run
 * Linux. */
#define _GNU_SOURCE
#include "../../port.h"
#include "port.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/utsname.h>
#include <time.h>

typedef struct {
    const char *name;
    pthread_t thread;
    clockid_t clock;
    size_t stack_bytes;
} registered_thread;

static struct {
    const char *name;
    timer_t timer;
} timers[EDGE_POSIX_TIMERS];
static uint32_t timer_count;

static registered_thread threads[EDGE_POSIX_THREADS];
static uint32_t thread_count;
static _Thread_local uint32_t current;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static bool is_reset_requested;

void edge_posix_thread(const char *name) {
    edge_port_lock();
    if (thread_count < EDGE_POSIX_THREADS) {
        registered_thread *entry = &threads[thread_count];
        pthread_attr_t attributes;
        entry->name = name;
        entry->thread = pthread_self();
        pthread_getcpuclockid(entry->thread, &entry->clock);
        if (pthread_getattr_np(entry->thread, &attributes) == 0) {
            pthread_attr_getstacksize(&attributes, &entry->stack_bytes);
            pthread_attr_destroy(&attributes);
        }
        current = ++thread_count;
    }
    edge_port_unlock();
}

void edge_posix_timer(const char *name, timer_t timer) {
    edge_port_lock();
    if (timer_count < EDGE_POSIX_TIMERS) {
        timers[timer_count].name = name;
        timers[timer_count++].timer = timer;
    }
    edge_port_unlock();
}

bool edge_posix_is_reset_wanted(void) { return is_reset_requested; }

static uint64_t now_us(clockid_t clock) {
    struct timespec now;
    if (clock_gettime(clock, &now)) return 0;
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

uint64_t edge_port_now_us(void) {
    static uint64_t start;
    if (!start) start = now_us(CLOCK_MONOTONIC) - 1;
    return now_us(CLOCK_MONOTONIC) - start;
}

void edge_port_lock(void) { pthread_mutex_lock(&lock); }
void edge_port_unlock(void) { pthread_mutex_unlock(&lock); }
uint32_t edge_port_current(void) { return current; }

void edge_port_random(uint8_t *bytes, size_t size) {
    while (size) {
        ssize_t received = getrandom(bytes, size, 0);
        if (received > 0) bytes += received, size -= (size_t)received;
    }
}

void edge_port_system(edge_system *out) {
    static char system[96];
    struct utsname kernel;
    if (!system[0] && uname(&kernel) == 0) snprintf(system, sizeof system, "%.16s %.64s", kernel.sysname, kernel.release);
    *out = (edge_system){.system = system, .reset = "started", .boot = 0, .is_low_urgent = false};
}

bool edge_port_task(uint32_t index, edge_task *out) {
    struct sched_param parameters = {0};
    int policy = 0;
    if (index >= thread_count) return false;
    const registered_thread *entry = &threads[index];
    pthread_getschedparam(entry->thread, &policy, &parameters);
    *out = (edge_task){
        .number = index + 1, .name = entry->name, .priority = parameters.sched_priority, .state = EDGE_READY,
        .stack_bytes = (int32_t)entry->stack_bytes, .stack_free_bytes = EDGE_UNKNOWN, .runtime = (int64_t)now_us(entry->clock),
    };
    return true;
}

static int64_t to_ms(struct timespec span) { return (int64_t)span.tv_sec * 1000 + span.tv_nsec / 1000000; }

bool edge_port_timer(uint32_t index, edge_timer *out) {
    struct itimerspec setting;
    if (index >= timer_count || timer_gettime(timers[index].timer, &setting)) return false;
    bool is_running = setting.it_value.tv_sec || setting.it_value.tv_nsec;
    *out = (edge_timer){
        .name = timers[index].name, .period_ms = to_ms(setting.it_interval),
        .left_ms = is_running ? to_ms(setting.it_value) : EDGE_UNKNOWN};
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) { return (void)index, (void)out, false; }
bool edge_port_pool(uint32_t index, edge_pool *out) { return (void)index, (void)out, false; }
bool edge_port_suspend(uint32_t task, bool is_suspended) { return (void)task, (void)is_suspended, false; }

bool edge_port_priority(uint32_t task, int32_t priority) {
    struct sched_param parameters = {.sched_priority = priority};
    int policy = priority ? SCHED_RR : SCHED_OTHER;
    return task && task <= thread_count && pthread_setschedparam(threads[task - 1].thread, policy, &parameters) == 0;
}

bool edge_port_reset(void) { return is_reset_requested = true; }
