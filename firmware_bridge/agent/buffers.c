/* Buffers that clients fill for the application, for example with a recipe. A buffer is freed when its lease ends. */
#include "inside.h"

#include <string.h>

/* Return the buffer with this handle, or NULL. Handle 0 finds a free buffer. */
static edge_buffer_state *find_buffer(uint32_t handle) {
    for (uint16_t i = 0; i < edge_agent.board->buffer_count; i++) {
        if (edge_agent.board->buffer_states[i].handle == handle) return &edge_agent.board->buffer_states[i];
    }
    return NULL;
}

static uint8_t *buffer_data(const edge_buffer_state *buffer) {
    return edge_agent.board->buffers + (size_t)(buffer - edge_agent.board->buffer_states) * edge_agent.board->buffer_bytes;
}

const uint8_t *edge_buffer(uint32_t handle, size_t *size) {
    edge_port_lock();
    const edge_buffer_state *buffer = handle ? find_buffer(handle) : NULL;
    if (buffer != NULL) *size = buffer->size;
    edge_port_unlock();
    return buffer == NULL ? NULL : buffer_data(buffer);
}

uint16_t edge_change_buffer(edge_in body, uint32_t *handle) {
    edge_in in;
    uint32_t duration_ms, offset = 0;
    const char *data;
    size_t size = 0;
    if (!edge_find_optional_number(body, "handle", handle)) return INVALID;
    if (!edge_find_number(body, "ms", &duration_ms) || duration_ms > EDGE_LEASE_MS_MAX) return INVALID;
    if (!edge_find_optional_number(body, "off", &offset)) return INVALID;
    if (edge_find(body, "data", &in) && !edge_read_text(in, &data, &size)) return INVALID;
    if (!*handle && !duration_ms) return INVALID;
    edge_buffer_state *buffer = find_buffer(*handle);
    if (buffer == NULL) return *handle ? MISSING : NO_MEMORY;
    if (offset > (*handle ? buffer->size : 0) || size > edge_agent.board->buffer_bytes - offset) return TOO_LONG; /* no gaps */
    edge_port_lock();
    if (!*handle) buffer->size = 0;
    if (size) {
        memcpy(buffer_data(buffer) + offset, data, size);
        buffer->size = (uint16_t)(offset + size);
    }
    if (!*handle) *handle = ++edge_agent.buffers_allocated;
    buffer->handle = duration_ms ? *handle : 0;
    buffer->until_us = edge_lease_end_us(duration_ms);
    edge_port_unlock();
    return OK;
}

uint16_t edge_read_buffer(edge_in body, edge_out *out) {
    uint32_t handle, offset = 0;
    size_t size, capacity = (size_t)(out->end - out->at);
    if (!edge_find_number(body, "handle", &handle)) return INVALID;
    if (!edge_find_optional_number(body, "off", &offset)) return INVALID;
    const uint8_t *data = edge_buffer(handle, &size);
    if (data == NULL) return MISSING;
    if (offset > size) return INVALID;
    capacity = capacity > 32 ? capacity - 32 : 0; /* reserve space for the rest of the response */
    edge_write_field(out, "len", (uint32_t)size);
    edge_write_text(out, "data");
    edge_write_bytes(out, data + offset, size - offset < capacity ? size - offset : capacity);
    return OK;
}

void edge_expire_buffers(uint64_t now_us) {
    for (uint16_t i = 0; i < edge_agent.board->buffer_count; i++) {
        edge_port_lock();
        if (now_us >= edge_agent.board->buffer_states[i].until_us) edge_agent.board->buffer_states[i].handle = 0;
        edge_port_unlock();
    }
}
