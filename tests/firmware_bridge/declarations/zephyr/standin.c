/* Tests the port and the SMP group against a Zephyr stub with two threads. */
#include "../is.h"
#include "agent.h"
#include "ports/zephyr/port.h"

#include <string.h>
#include <zephyr/mgmt/mcumgr/mgmt/mgmt.h>

static struct k_thread idle = {{_THREAD_SLEEPING, 15}, {0, 512}, "idle"}, control = {{_THREAD_PENDING, 3}, {0, 2048}, "control"};
struct k_heap _system_heap;
static int locked, scheduled;
static struct mgmt_group *registered;
static struct mgmt_callback *hook;

void k_thread_foreach(k_thread_user_cb_t user_cb, void *user_data) { user_cb(&idle, user_data), user_cb(&control, user_data); }
k_tid_t k_current_get(void) { return &control; }
const char *k_thread_name_get(k_tid_t thread) { return thread->name; }
int k_thread_priority_get(k_tid_t thread) { return thread->base.prio; }
void k_thread_priority_set(k_tid_t thread, int prio) { thread->base.prio = (int8_t)prio; }
int k_thread_stack_space_get(const struct k_thread *thread, size_t *unused_ptr) { return *unused_ptr = thread->stack_info.size / 2, 0; }
int k_thread_runtime_stats_get(k_tid_t thread, k_thread_runtime_stats_t *stats) { return (void)thread, stats->execution_cycles = 77, 0; }
void k_thread_suspend(k_tid_t thread) { thread->base.thread_state |= _THREAD_SUSPENDED; }
void k_thread_resume(k_tid_t thread) { thread->base.thread_state &= (uint8_t)~_THREAD_SUSPENDED; }
int64_t k_uptime_ticks(void) { return 500; }
uint64_t k_ticks_to_us_floor64(uint64_t ticks) { return ticks * 100; }
uint64_t k_ticks_to_ms_floor64(uint64_t ticks) { return ticks / 10; }
uint32_t k_timer_remaining_get(struct k_timer *timer) { return (void)timer, 40; }
int k_work_schedule(struct k_work_delayable *dwork, k_timeout_t delay) { return (void)dwork, (void)delay, ++scheduled; }
int k_mutex_lock(struct k_mutex *mutex, k_timeout_t timeout) { return (void)timeout, mutex->held++; }
int k_mutex_unlock(struct k_mutex *mutex) { return --mutex->held; }
unsigned int irq_lock(void) { return (unsigned)locked++; }
void irq_unlock(unsigned int key) { locked = (int)key; }
void k_panic(void) { exit(3); }
int sys_heap_runtime_stats_get(struct sys_heap *heap, struct sys_memory_stats *stats) {
    return (void)heap, *stats = (struct sys_memory_stats){900, 100, 300}, 0;
}
struct k_mem_slab { uint32_t blocks, bytes_each, used, most_used; };
int k_mem_slab_runtime_stats_get(struct k_mem_slab *slab, struct sys_memory_stats *stats) {
    stats->allocated_bytes = (size_t)slab->used * slab->bytes_each;
    stats->free_bytes = (size_t)slab->blocks * slab->bytes_each - stats->allocated_bytes;
    return 0;
}
uint32_t k_mem_slab_num_free_get(struct k_mem_slab *slab) { return slab->blocks - slab->used; }
uint32_t k_mem_slab_num_used_get(struct k_mem_slab *slab) { return slab->used; }
uint32_t k_mem_slab_max_used_get(struct k_mem_slab *slab) { return slab->most_used; }
int hwinfo_get_reset_cause(uint32_t *cause) { return *cause = RESET_WATCHDOG | RESET_POR, 0; }
int sys_csrand_get(void *dst, size_t len) { return memset(dst, 1, len), 0; }
void sys_reboot(int type) { (void)type; }
bool boot_is_img_confirmed(void) { return false; }
void mgmt_register_group(struct mgmt_group *group) { registered = group; }
void mgmt_callback_register(struct mgmt_callback *callback) { hook = callback; }

static bool is_denied(uint16_t group, uint8_t id) {
    struct mgmt_evt_op_cmd_arg command = {group, id, {0}};
    int32_t rc = 0;
    uint16_t error_group = 0;
    bool stop = false;
    return hook->callback(hook->event_id, MGMT_CB_OK, &rc, &error_group, &stop, &command, sizeof command) == MGMT_CB_ERROR_RC && rc == 11;
}

int main(void) {
    edge_task task;
    edge_heap heap;
    edge_pool pool;
    edge_timer timer;
    edge_system system;
    struct k_mem_slab messages = {10, 64, 3, 8};
    struct k_timer report = {{5000}};
    static const uint8_t key[EDGE_KEY_BYTES];
    static const edge_board board = {.name = "boiler"};
    edge_begin(&board);
    edge_require_key(key);
    IS(edge_port_task(0, &task) && edge_port_task(1, &task) && !edge_port_task(2, &task));
    IS(!strcmp(task.name, "control") && task.priority == 3 && task.stack_free_bytes == 1024 && task.state == EDGE_WAITING);
    IS(task.runtime == 77 && edge_port_current() == task.number);
    IS(edge_port_suspend(task.number, true) && edge_port_task(1, &task) && task.state == EDGE_SUSPENDED);
    IS(edge_port_suspend(task.number, false) && edge_port_priority(task.number, 5) && control.base.prio == 5);
    IS(!edge_port_priority(task.number, 15) && !edge_port_priority(1, 5));
    IS(edge_port_heap(0, &heap) && heap.free == 900 && heap.lowest_free == 700 && !edge_port_heap(1, &heap));
    IS(edge_zephyr_pool("messages", &messages) && edge_port_pool(0, &pool) && pool.free == 7 && pool.lowest_free == 2);
    IS(pool.blocks == 10 && pool.block_bytes == 64);
    IS(edge_zephyr_timer("report", &report) && edge_port_timer(0, &timer) && timer.period_ms == 500 && timer.left_ms == 40);
    edge_port_system(&system);
    IS(!strcmp(system.reset, "watchdog") && system.is_trial && system.is_low_urgent);

    edge_zephyr_serve();
    IS(scheduled && registered->mg_group_id == EDGE_GROUP && registered->mg_handlers_count == 17);
    IS(!strcmp(registered->mg_group_name, "edge-gateway"));
    IS(is_denied(MGMT_GROUP_ID_OS, 5) && is_denied(MGMT_GROUP_ID_IMAGE, 1) && is_denied(MGMT_GROUP_ID_FS, 0));
    IS(is_denied(ZEPHYR_MGMT_GRP_BASIC, 0));
    IS(!is_denied(MGMT_GROUP_ID_OS, 0) && is_denied(MGMT_GROUP_ID_IMAGE, 0) && !is_denied(EDGE_GROUP, 13));
    uint8_t request[] = {8, 0, 0, 1, 0, EDGE_GROUP, 1, 1, 0xA0}, reply[600] = {0xBF}; /* read tasks; the server has opened a map */
    struct net_buf in = {request + 8, 1};
    struct cbor_nb_reader reader = {&in, {{{NULL}, NULL}}};
    struct cbor_nb_writer writer = {NULL, {{{reply + 1}, reply + sizeof reply}}};
    IS(registered->mg_handlers[1].mh_read(&(struct smp_streamer){&reader, &writer}) == 0);
    *writer.zs->payload_mut = 0xFF;
    edge_in value;
    IS(edge_find((edge_in){reply, writer.zs->payload + 1}, "tasks", &value));
    return locked;
}
