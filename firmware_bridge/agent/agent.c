#include "inside.h"

#include <string.h>

enum { ENUMERATION_GROUP = 10, GROUP_DETAILS = 2 };
enum { ECHO = 0, TASK_STATISTICS = 2, RESET = 5, PARAMETERS = 6, INFORMATION = 7, BOOTLOADER = 8 };

typedef struct {
    uint32_t id, last_sequence; /* id 0: free */
    uint32_t handle;   /* the buffer that the last change referred to */
    uint16_t result;
} session;

edge_shared edge_agent;
static session sessions[EDGE_SESSIONS];
static uint64_t service_until_us;

edge_system edge_read_system(void) {
    edge_system system = {0};
    edge_port_system(&system);
    return system;
}

void edge_begin(const edge_board *board) {
    memset(&edge_agent, 0, sizeof edge_agent);
    edge_agent.is_low_urgent = edge_read_system().is_low_urgent;
    edge_agent.board = board;
    edge_port_random(edge_agent.nonce, sizeof edge_agent.nonce);
    service_until_us = 0;
    memset(sessions, 0, sizeof sessions);
    edge_clear_leases();
}

/* Reset the board if this image was not confirmed in time. The bootloader then restores the previous image. */
static void roll_back_unconfirmed_image(uint64_t now_us) {
    if (!edge_agent.board->trial_ms || now_us < (uint64_t)edge_agent.board->trial_ms * 1000) return;
    bool is_reverted_next = edge_agent.slots != NULL && edge_agent.slots->next_boot() == EDGE_BOOT_REVERT;
    if (!is_reverted_next && !edge_read_system().is_trial) return;
    edge_end();
    (void)edge_port_reset();
}

bool edge_is_service_open(void) { return edge_agent.is_signed == NULL || edge_port_now_us() < service_until_us; }

void edge_tick(void) {
    uint64_t now_us = edge_port_now_us();
    edge_clamp_old_timestamps(now_us);
    edge_check_deadlines(now_us);
    if (edge_agent.interrupts != NULL) edge_agent.update_interrupt_counts();
    edge_expire_leases(now_us);
    edge_expire_buffers(now_us);
    roll_back_unconfirmed_image(now_us);
}

/* Changes */

static uint16_t set_point(edge_in body) {
    edge_in in;
    uint32_t point;
    edge_value value;
    if (!edge_find_number(body, "point", &point)) return INVALID;
    if (!edge_find(body, "value", &in) || !edge_read_value(in, &value)) return INVALID;
    if (point >= edge_agent.board->point_count) return MISSING;
    if (edge_agent.board->points[point].write == NULL) return DENIED;
    return edge_agent.board->points[point].write((uint16_t)point, &value) ? OK : REJECTED;
}

static uint16_t start_job(edge_in body) {
    uint32_t job;
    if (!edge_find_number(body, "job", &job)) return INVALID;
    if (job >= edge_agent.board->job_count) return MISSING;
    if (edge_agent.board->jobs[job].start == NULL) return DENIED;
    return edge_agent.board->jobs[job].start() ? OK : REJECTED;
}

/* The client sends the number of sessions opened so far, so that a replayed request cannot evict another client's session. */
static uint16_t open_session(edge_in body, edge_out *out) {
    uint32_t opened_count;
    if (!edge_find_number(body, "after", &opened_count)) return INVALID;
    if (opened_count != edge_agent.sessions_opened) return SESSION_EXPIRED;
    session *oldest = &sessions[0];
    for (int i = 1; i < EDGE_SESSIONS; i++) {
        if (sessions[i].id < oldest->id) oldest = &sessions[i];
    }
    *oldest = (session){.id = ++edge_agent.sessions_opened};
    edge_write_field(out, "session", oldest->id);
    return OK;
}

static uint16_t open_service(edge_in body) {
    uint32_t duration_ms;
    if (!edge_find_number(body, "ms", &duration_ms) || duration_ms > EDGE_LEASE_MS_MAX) return INVALID;
    service_until_us = edge_lease_end_us(duration_ms);
    return OK;
}

static uint16_t execute_command(uint8_t command, edge_in body, uint32_t *handle) {
    switch (command) {
    case SET: return set_point(body);
    case START: return start_job(body);
    case CONTROL: return edge_change_control(body);
    case BUFFER: return edge_change_buffer(body, handle);
    default: return open_service(body);
    }
}

/* Execute a change only once. A repeated request gets the stored result. */
static uint16_t handle_change(uint8_t command, edge_in body, edge_out *out) {
    uint32_t id, sequence;
    if (!edge_find_number(body, "session", &id)) return INVALID;
    if (!edge_find_number(body, "number", &sequence) || !sequence) return INVALID;
    session *current = NULL;
    for (int i = 0; id && i < EDGE_SESSIONS; i++) {
        if (sessions[i].id == id) current = &sessions[i];
    }
    if (current == NULL || sequence < current->last_sequence) return SESSION_EXPIRED;
    if (sequence != current->last_sequence) {
        current->last_sequence = sequence;
        current->handle = 0;
        current->result = execute_command(command, body, &current->handle);
    }
    if (current->handle) edge_write_field(out, "handle", current->handle);
    return current->result;
}

/* Messages */

static uint16_t handle_system_command(uint8_t command, bool is_write, edge_in body, edge_out *out) {
    const char *text;
    size_t size;
    if (command == ECHO) {
        if (!edge_find_text(body, "d", &text, &size)) return INVALID;
        edge_write_text(out, "r");
        edge_write_text_of(out, text, size);
        return OK;
    }
    if (command == TASK_STATISTICS && !is_write) { /* for clients that do not support the agent's group */
        edge_write_task_statistics(out);
        return OK;
    }
    if (command == INFORMATION && !is_write) {
        edge_write_text_field(out, "output", edge_read_system().system);
        return OK;
    }
    if (command == PARAMETERS && !is_write) {
        edge_write_field(out, "buf_size", EDGE_MESSAGE_BYTES);
        edge_write_field(out, "buf_count", 1);
        return OK;
    }
    if (command != RESET || !is_write) return NOT_SUPPORTED;
    if (!edge_is_service_open()) return DENIED;
    edge_end();
    return edge_port_reset() ? OK : NOT_SUPPORTED;
}

size_t edge_answer(const uint8_t *request, size_t size, uint8_t *response, size_t capacity) {
    if (size < HEADER_BYTES || capacity < HEADER_BYTES + 8 || capacity > UINT16_MAX) return 0;
    uint8_t operation = request[0] & 7, command = request[7];
    size_t length = (size_t)request[2] << 8 | request[3];
    uint16_t group = (uint16_t)(request[4] << 8 | request[5]);
    if ((operation != READ && operation != WRITE) || length != size - HEADER_BYTES) return 0;
    edge_in body = {request + HEADER_BYTES, request + size};
    edge_out out = {response + HEADER_BYTES, response + capacity, false};
    edge_write_map(&out);
    uint16_t result = NOT_SUPPORTED;
    if (edge_agent.slots != NULL && (group == IMAGE_GROUP || (group == SYSTEM_GROUP && command == BOOTLOADER))) {
        result = edge_agent.handle_update(request, body, &out);
    } else if (group == SYSTEM_GROUP) {
        result = handle_system_command(command, operation == WRITE, body, &out);
    } else if (group == ENUMERATION_GROUP && command == GROUP_DETAILS && operation == READ) {
        edge_write_group_details(&out);
        result = OK;
    } else if (group == EDGE_GROUP && operation == READ) {
        result = edge_handle_read(command, body, &out);
    } else if (group == EDGE_GROUP && command >= BUFFER && command <= SERVICE) {
        result = DENIED;
        if (edge_agent.is_signed == NULL || edge_agent.is_signed(request, size)) {
            if (command == OPEN) {
                result = open_session(body, &out);
            } else {
                result = handle_change(command, body, &out);
            }
        }
    }
    edge_write_end(&out);
    if (result != OK || out.is_full) {
        out = (edge_out){response + HEADER_BYTES, response + capacity, false};
        edge_write_map(&out);
        edge_write_field(&out, "rc", result != OK ? result : TOO_LONG);
        edge_write_end(&out);
    }
    length = (size_t)(out.at - response) - HEADER_BYTES;
    memcpy(response, request, HEADER_BYTES);
    response[0] = (uint8_t)((request[0] & 0x18) | (operation + RESPONSE));
    response[1] = 0;
    response[2] = (uint8_t)(length >> 8);
    response[3] = (uint8_t)length;
    return HEADER_BYTES + length;
}
