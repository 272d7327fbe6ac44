/* Port for Zephyr 3.5 and later, built as a Zephyr module. */
#include "../../port.h"
#include "port.h"

#include <zephyr/drivers/hwinfo.h>
#include <zephyr/sys/reboot.h>
#include <zephyr/sys/sys_heap.h>
#if __has_include(<zephyr/random/random.h>)
#include <zephyr/random/random.h>
#else /* before Zephyr 3.6 */
#include <zephyr/random/rand32.h>
#endif
#if __has_include(<zephyr/version.h>)
#include <zephyr/version.h>
#else /* before Zephyr 3.7 */
#include <version.h>
#endif
#ifdef CONFIG_MCUBOOT_IMG_MANAGER
#include <zephyr/dfu/mcuboot.h>
#endif

static const struct k_thread *threads[EDGE_ZEPHYR_THREADS];
static uint32_t thread_count;
static bool has_more_threads;
static struct {
    const char *name;
    struct k_mem_slab *pool;
} pools[EDGE_ZEPHYR_POOLS];
static struct {
    const char *name;
    struct k_timer *timer;
} timers[EDGE_ZEPHYR_TIMERS];
static uint32_t pool_count, timer_count;
static unsigned int saved_irq_key;

bool edge_zephyr_pool(const char *name, struct k_mem_slab *pool) {
    if (pool_count == EDGE_ZEPHYR_POOLS) return false;
    pools[pool_count].name = name;
    pools[pool_count++].pool = pool;
    return true;
}

bool edge_zephyr_timer(const char *name, struct k_timer *timer) {
    if (timer_count == EDGE_ZEPHYR_TIMERS) return false;
    timers[timer_count].name = name;
    timers[timer_count++].timer = timer;
    return true;
}

static void add_thread(const struct k_thread *thread, void *unused) {
    (void)unused;
    if (thread_count < EDGE_ZEPHYR_THREADS) threads[thread_count++] = thread;
    else has_more_threads = true;
}

static void list_threads(void) {
    thread_count = 0;
    has_more_threads = false;
    k_thread_foreach(add_thread, NULL);
}

/* Zephyr threads have no numbers, so the low 32 bits of the address identify a thread. */
static uint32_t task_number(const struct k_thread *thread) { return (uint32_t)(uintptr_t)thread; }

typedef struct {
    uint32_t number;
    k_tid_t thread;
} thread_search;

static void match_thread(const struct k_thread *thread, void *data) {
    thread_search *search = data;
    if (task_number(thread) == search->number) search->thread = (k_tid_t)thread;
}

/* Searches all threads, not only the listed ones: a lease must end even if new threads have filled the list. */
static k_tid_t find_thread(uint32_t number) {
    thread_search search = {.number = number};
    k_thread_foreach(match_thread, &search);
    return search.thread;
}

uint64_t edge_port_now_us(void) { return k_ticks_to_us_floor64((uint64_t)k_uptime_ticks()); }
uint32_t edge_port_current(void) { return task_number(k_current_get()); }

void edge_port_lock(void) {
    unsigned int key = irq_lock();
    saved_irq_key = key;
}

void edge_port_unlock(void) { irq_unlock(saved_irq_key); }

void edge_port_random(uint8_t *bytes, size_t size) {
    if (sys_csrand_get(bytes, size)) k_panic(); /* a predictable nonce would allow changes to be replayed */
}

void edge_port_system(edge_system *out) {
    *out = (edge_system){.system = "Zephyr " KERNEL_VERSION_STRING, .reset = "", .is_low_urgent = true,
                           .has_unlisted_tasks = has_more_threads};
#ifdef CONFIG_HWINFO
    static const struct {
        uint32_t cause;
        const char *name;
    } CAUSES[] = {{RESET_WATCHDOG, "watchdog"}, {RESET_BROWNOUT, "voltage too low"}, {RESET_CPU_LOCKUP, "processor fault"},
                  {RESET_SOFTWARE, "asked for"}, {RESET_PIN, "reset pin"}, {RESET_POR, "power"}};
    uint32_t cause = 0;
    if (hwinfo_get_reset_cause(&cause) == 0) {
        for (size_t i = 0; i < sizeof CAUSES / sizeof *CAUSES && !*out->reset; i++) {
            if (cause & CAUSES[i].cause) out->reset = CAUSES[i].name;
        }
    }
#endif
#ifdef CONFIG_MCUBOOT_IMG_MANAGER
    out->is_trial = !boot_is_img_confirmed();
#endif
}

static edge_task_state to_task_state(const struct k_thread *thread) {
    uint32_t bits = thread->base.thread_state;
    if (bits & _THREAD_DEAD) return EDGE_ENDED;
#ifdef _THREAD_SLEEPING
    if (bits & _THREAD_SUSPENDED) return EDGE_SUSPENDED;
    if (bits & _THREAD_SLEEPING) return EDGE_SLEEPING;
#else /* before Zephyr 4.0, a sleeping thread is a suspended thread with a wake-up time */
    if (bits & _THREAD_SUSPENDED) return k_thread_timeout_remaining_ticks(thread) > 0 ? EDGE_SLEEPING : EDGE_SUSPENDED;
#endif
    return bits & _THREAD_PENDING ? EDGE_WAITING : EDGE_READY;
}

bool edge_port_task(uint32_t index, edge_task *out) {
    size_t unused;
    if (index == 0) list_threads();
    if (index >= thread_count) return false;
    k_tid_t thread = (k_tid_t)threads[index];
    *out = (edge_task){
        .number = task_number(thread), .name = k_thread_name_get(thread), .priority = k_thread_priority_get(thread),
        .state = to_task_state(thread), .stack_bytes = (int32_t)thread->stack_info.size,
        .stack_free_bytes = k_thread_stack_space_get(thread, &unused) ? EDGE_UNKNOWN : (int32_t)unused, .runtime = EDGE_UNKNOWN,
    };
#ifdef CONFIG_SCHED_THREAD_USAGE
    k_thread_runtime_stats_t usage;
    if (k_thread_runtime_stats_get(thread, &usage) == 0) out->runtime = (int64_t)usage.execution_cycles;
#endif
    return true;
}

bool edge_port_heap(uint32_t index, edge_heap *out) {
#if defined(CONFIG_SYS_HEAP_RUNTIME_STATS) && CONFIG_HEAP_MEM_POOL_SIZE > 0
    extern struct k_heap _system_heap;
    struct sys_memory_stats heap;
    if (index || sys_heap_runtime_stats_get(&_system_heap.heap, &heap)) return false;
    int64_t size = (int64_t)heap.free_bytes + (int64_t)heap.allocated_bytes;
    *out = (edge_heap){.name = "main", .bytes = size, .free = (int64_t)heap.free_bytes,
                         .lowest_free = size - (int64_t)heap.max_allocated_bytes, .largest_free = EDGE_UNKNOWN};
    return true;
#else
    return (void)index, (void)out, false;
#endif
}

bool edge_port_pool(uint32_t index, edge_pool *out) {
    if (index >= pool_count) return false;
    struct k_mem_slab *pool = pools[index].pool;
    struct sys_memory_stats bytes;
    if (k_mem_slab_runtime_stats_get(pool, &bytes)) return false;
    int32_t free = (int32_t)k_mem_slab_num_free_get(pool), blocks = free + (int32_t)k_mem_slab_num_used_get(pool);
    *out = (edge_pool){.name = pools[index].name, .block_bytes = (int32_t)(bytes.free_bytes + bytes.allocated_bytes) / blocks,
                         .blocks = blocks, .free = free, .lowest_free = EDGE_UNKNOWN};
#ifdef CONFIG_MEM_SLAB_TRACE_MAX_UTILIZATION
    out->lowest_free = blocks - (int32_t)k_mem_slab_max_used_get(pool);
#endif
    return true;
}

bool edge_port_timer(uint32_t index, edge_timer *out) {
    if (index >= timer_count) return false;
    uint32_t remaining = k_timer_remaining_get(timers[index].timer);
    *out = (edge_timer){.name = timers[index].name, .left_ms = remaining ? (int64_t)remaining : EDGE_UNKNOWN};
    if (timers[index].timer->period.ticks > 0) out->period_ms = (int64_t)k_ticks_to_ms_floor64((uint64_t)timers[index].timer->period.ticks);
    return true;
}

bool edge_port_suspend(uint32_t number, bool is_suspended) {
    k_tid_t thread = find_thread(number);
    if (thread == NULL) return false;
    if (is_suspended) k_thread_suspend(thread);
    else k_thread_resume(thread);
    return true;
}

bool edge_port_priority(uint32_t number, int32_t priority) {
    k_tid_t thread = find_thread(number);
    if (thread == NULL || priority < K_HIGHEST_THREAD_PRIO || priority > K_LOWEST_APPLICATION_THREAD_PRIO) return false;
    k_thread_priority_set(thread, (int)priority);
    return true;
}

static void reboot(struct k_work *work) {
    (void)work;
    sys_reboot(SYS_REBOOT_WARM);
}

static K_WORK_DELAYABLE_DEFINE(reboot_work, reboot);

bool edge_port_reset(void) { return k_work_schedule(&reboot_work, K_MSEC(250)) >= 0; } /* the delay lets the response be sent */
