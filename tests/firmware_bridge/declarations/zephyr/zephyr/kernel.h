/* The declarations that the agent's port uses, following Zephyr 4's public headers. The other stub headers just include
 * this. */
#ifndef ZEPHYR_H
#define ZEPHYR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CONFIG_HWINFO 1
#define CONFIG_MCUBOOT_IMG_MANAGER 1
#define CONFIG_MCUMGR_GRP_ENUM_DETAILS_NAME 1
#define CONFIG_SYS_HEAP_RUNTIME_STATS 1
#define CONFIG_HEAP_MEM_POOL_SIZE 4096
#define CONFIG_MEM_SLAB_TRACE_MAX_UTILIZATION 1
#define CONFIG_SCHED_THREAD_USAGE 1
#define KERNEL_VERSION_STRING "4.4.0"
#define K_HIGHEST_THREAD_PRIO (-16)
#define K_LOWEST_APPLICATION_THREAD_PRIO 14
#define BIT(number) (1UL << (number))
#define _THREAD_PENDING BIT(1)
#define _THREAD_SLEEPING BIT(2)
#define _THREAD_DEAD BIT(3)
#define _THREAD_SUSPENDED BIT(4)

/* Threads */
struct k_thread {
    struct { uint8_t thread_state; int8_t prio; } base;
    struct { uintptr_t start; size_t size; } stack_info;
    const char *name;
};
typedef struct k_thread *k_tid_t;
typedef struct { uint64_t execution_cycles; } k_thread_runtime_stats_t;
typedef void (*k_thread_user_cb_t)(const struct k_thread *thread, void *user_data);
void k_thread_foreach(k_thread_user_cb_t user_cb, void *user_data);
k_tid_t k_current_get(void);
const char *k_thread_name_get(k_tid_t thread);
int k_thread_priority_get(k_tid_t thread);
void k_thread_priority_set(k_tid_t thread, int prio);
int k_thread_stack_space_get(const struct k_thread *thread, size_t *unused_ptr);
int k_thread_runtime_stats_get(k_tid_t thread, k_thread_runtime_stats_t *stats);
void k_thread_suspend(k_tid_t thread);
void k_thread_resume(k_tid_t thread);

/* Time */
typedef struct { int64_t ticks; } k_timeout_t;
struct k_timer { k_timeout_t period; };
#define K_MSEC(ms) ((k_timeout_t){ms})
#define K_FOREVER ((k_timeout_t){-1})
int64_t k_uptime_ticks(void);
uint64_t k_ticks_to_us_floor64(uint64_t ticks);
uint64_t k_ticks_to_ms_floor64(uint64_t ticks);
uint32_t k_timer_remaining_get(struct k_timer *timer);

/* Work and locks */
struct k_work { void (*handler)(struct k_work *work); };
struct k_work_delayable { struct k_work work; };
#define K_WORK_DELAYABLE_DEFINE(name, run) struct k_work_delayable name = {{run}}
int k_work_schedule(struct k_work_delayable *dwork, k_timeout_t delay);
struct k_mutex { int held; };
#define K_MUTEX_DEFINE(name) struct k_mutex name
int k_mutex_lock(struct k_mutex *mutex, k_timeout_t timeout);
int k_mutex_unlock(struct k_mutex *mutex);
unsigned int irq_lock(void);
void irq_unlock(unsigned int key);
void k_panic(void);

/* Memory */
struct sys_heap { int unused; };
struct k_heap { struct sys_heap heap; };
struct sys_memory_stats { size_t free_bytes, allocated_bytes, max_allocated_bytes; };
int sys_heap_runtime_stats_get(struct sys_heap *heap, struct sys_memory_stats *stats);
struct k_mem_slab; /* the fields differ between versions */
int k_mem_slab_runtime_stats_get(struct k_mem_slab *slab, struct sys_memory_stats *stats);
uint32_t k_mem_slab_num_free_get(struct k_mem_slab *slab);
uint32_t k_mem_slab_num_used_get(struct k_mem_slab *slab);
uint32_t k_mem_slab_max_used_get(struct k_mem_slab *slab);

/* The board */
enum { RESET_PIN = 1, RESET_SOFTWARE = 2, RESET_BROWNOUT = 4, RESET_POR = 8, RESET_WATCHDOG = 16, RESET_CPU_LOCKUP = 128 };
enum { SYS_REBOOT_WARM };
int hwinfo_get_reset_cause(uint32_t *cause);
int sys_csrand_get(void *dst, size_t len);
void sys_reboot(int type);
bool boot_is_img_confirmed(void);

/* SMP server */
enum { MGMT_ERR_EOK = 0, MGMT_ERR_EINVAL = 3, MGMT_ERR_EACCESSDENIED = 11 };
enum { MGMT_GROUP_ID_OS, MGMT_GROUP_ID_IMAGE, MGMT_GROUP_ID_SETTINGS = 3, MGMT_GROUP_ID_FS = 8, MGMT_GROUP_ID_SHELL, ZEPHYR_MGMT_GRP_BASIC = 63 };
enum { MGMT_EVT_OP_CMD_RECV = 1 << 16 | 1 };
enum mgmt_cb_return { MGMT_CB_OK, MGMT_CB_ERROR_RC, MGMT_CB_ERROR_ERR };
typedef struct { union { uint8_t *payload_mut; uint8_t const *payload; }; uint8_t const *payload_end; } zcbor_state_t;
struct net_buf { uint8_t *data; uint16_t len; };
struct cbor_nb_reader { struct net_buf *nb; zcbor_state_t zs[2]; };
struct cbor_nb_writer { struct net_buf *nb; zcbor_state_t zs[2]; };
struct smp_streamer { struct cbor_nb_reader *reader; struct cbor_nb_writer *writer; };
typedef int (*mgmt_handler_fn)(struct smp_streamer *ctxt);
struct mgmt_handler { mgmt_handler_fn mh_read, mh_write; };
typedef struct _snode { struct _snode *next; } sys_snode_t;
struct mgmt_group {
    sys_snode_t node;
    const struct mgmt_handler *mg_handlers;
    uint16_t mg_handlers_count, mg_group_id;
    int (*mg_translate_error)(uint16_t err);
    const char *mg_group_name;
};
void mgmt_register_group(struct mgmt_group *group);
struct mgmt_evt_op_cmd_arg { uint16_t group; uint8_t id; union { uint8_t op; int err, status; }; };
typedef enum mgmt_cb_return (*mgmt_cb)(uint32_t event, enum mgmt_cb_return prev_status, int32_t *rc, uint16_t *group,
                                       bool *abort_more, void *data, size_t data_size);
struct mgmt_callback { sys_snode_t node; mgmt_cb callback; uint32_t event_id; };
void mgmt_callback_register(struct mgmt_callback *callback);

#endif
