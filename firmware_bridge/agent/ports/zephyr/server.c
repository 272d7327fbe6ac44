/* The agent as a group of Zephyr's SMP server. */
#include "../../agent.h"
#include "port.h"

#include <string.h>
#include <zephyr/kernel.h>
#include <zephyr/mgmt/mcumgr/mgmt/callbacks.h>
#include <zephyr/mgmt/mcumgr/mgmt/handlers.h>
#include <zephyr/mgmt/mcumgr/mgmt/mgmt.h>
#include <zephyr/mgmt/mcumgr/smp/smp.h>
#include <zephyr/net/buf.h>

enum { HEADER_BYTES = 8, COMMANDS = 17, TICK_MS = 100 };
enum { OS_RESET = 5 };

static K_MUTEX_DEFINE(agent_mutex); /* serialises requests and edge_tick */

/* The buffer holds the complete request, including the header that the server has already consumed. The entries of the
 * response are appended to the map that the server has opened. */
static int handle_request(struct smp_streamer *streamer) {
    static uint8_t reply[EDGE_MESSAGE_BYTES];
    const uint8_t *request = streamer->reader->nb->data - HEADER_BYTES;
    zcbor_state_t *out = streamer->writer->zs;
    size_t length = (size_t)request[2] << 8 | request[3], capacity = (size_t)(out->payload_end - out->payload);
    k_mutex_lock(&agent_mutex, K_FOREVER);
    size_t size = edge_answer(request, HEADER_BYTES + length, reply, capacity < sizeof reply ? capacity : sizeof reply);
    size_t entries_size = size > HEADER_BYTES + 2 ? size - HEADER_BYTES - 2 : 0;
    memcpy(out->payload_mut, reply + HEADER_BYTES + 1, entries_size);
    k_mutex_unlock(&agent_mutex);
    out->payload_mut += entries_size;
    return size ? MGMT_ERR_EOK : MGMT_ERR_EINVAL;
}

static struct mgmt_handler handlers[COMMANDS];
static struct mgmt_group group = {
    .mg_handlers = handlers, .mg_handlers_count = COMMANDS, .mg_group_id = EDGE_GROUP,
#ifdef CONFIG_MCUMGR_GRP_ENUM_DETAILS_NAME
    .mg_group_name = "edge-gateway", /* the gateway finds the group by this name */
#endif
};

/* If the board has a key, reject these SMP commands unless a client with the key has temporarily unlocked them. This
 * includes reads, because files and settings can hold secrets. Zephyr's basic group can erase the storage of both. */
static enum mgmt_cb_return check_access(uint32_t event, enum mgmt_cb_return prev_status, int32_t *rc, uint16_t *error_group,
                                        bool *abort_more, void *data, size_t size) {
    const struct mgmt_evt_op_cmd_arg *command = data;
    (void)event, (void)prev_status, (void)error_group, (void)abort_more, (void)size;
    bool is_protected = command->group == MGMT_GROUP_ID_FS || command->group == MGMT_GROUP_ID_SETTINGS
                        || command->group == MGMT_GROUP_ID_SHELL || command->group == MGMT_GROUP_ID_IMAGE
                        || command->group == ZEPHYR_MGMT_GRP_BASIC
                        || (command->group == MGMT_GROUP_ID_OS && command->id == OS_RESET);
    if (!is_protected || edge_is_service_open()) return MGMT_CB_OK;
    *rc = MGMT_ERR_EACCESSDENIED;
    return MGMT_CB_ERROR_RC;
}

static struct mgmt_callback hook = {.callback = check_access, .event_id = MGMT_EVT_OP_CMD_RECV};

static void tick(struct k_work *work);
static K_WORK_DELAYABLE_DEFINE(tick_work, tick);

static void tick(struct k_work *work) {
    (void)work;
    k_mutex_lock(&agent_mutex, K_FOREVER);
    edge_tick();
    k_mutex_unlock(&agent_mutex);
    k_work_schedule(&tick_work, K_MSEC(TICK_MS));
}

void edge_zephyr_serve(void) {
    for (int i = 0; i < COMMANDS; i++) handlers[i] = (struct mgmt_handler){handle_request, handle_request};
    mgmt_register_group(&group);
    mgmt_callback_register(&hook);
    k_work_schedule(&tick_work, K_MSEC(TICK_MS));
}
