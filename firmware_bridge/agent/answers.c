/* Handlers for read requests. Each function writes the entries of the response map. */
#include "inside.h"

#include <string.h>

enum { PAGE_RESERVE = 96 }; /* maximum size of one page entry plus the end of the response */

static bool has_space(const edge_out *out) { return (size_t)(out->end - out->at) >= PAGE_RESERVE; }

static void write_optional_number(edge_out *out, int64_t value) {
    if (value == EDGE_UNKNOWN) edge_write_nothing(out);
    else edge_write_number(out, value);
}

void edge_write_field(edge_out *out, const char *key, uint32_t number) {
    edge_write_text(out, key);
    edge_write_whole(out, number);
}

void edge_write_flag_field(edge_out *out, const char *key, bool flag) {
    edge_write_text(out, key);
    edge_write_value(out, &(edge_value){.type = EDGE_BOOL, .is.flag = flag});
}

void edge_begin_list_field(edge_out *out, const char *key) {
    edge_write_text(out, key);
    edge_write_list(out);
}

void edge_write_text_field(edge_out *out, const char *key, const char *value) {
    edge_write_text(out, key);
    edge_write_text(out, value == NULL ? "" : value);
}

size_t edge_truncated_size(const char *text, size_t max) {
    size_t size = 0;
    while (text != NULL && size <= max && text[size]) size++;
    if (size > max) {
        for (size = max; size && ((uint8_t)text[size] & 0xC0) == 0x80;) size--;
    }
    return size;
}

void edge_write_name(edge_out *out, const char *value) {
    edge_write_text_of(out, value == NULL ? "" : value, edge_truncated_size(value, 32));
}

static void write_about(edge_out *out) {
    edge_system system = edge_read_system();
    edge_write_text_field(out, "agent", "edge-gateway");
    edge_write_field(out, "version", 1);
    edge_write_text_field(out, "name", edge_agent.board->name);
    edge_write_text_field(out, "system", system.system);
    edge_write_text_field(out, "reset", system.reset);
    edge_write_field(out, "boot", system.boot);
    edge_write_text(out, "uptime");
    edge_write_number(out, (int64_t)edge_now_ms());
    edge_write_field(out, "points", edge_agent.board->point_count);
    edge_write_field(out, "sessions", edge_agent.sessions_opened);
    edge_write_field(out, "watchdog", edge_agent.board->watchdog_ms);
    edge_write_field(out, "unfed", edge_agent.longest_unfed_us / 1000);
    edge_write_field(out, "trial", edge_agent.board->trial_ms);
    edge_write_field(out, "buffer", edge_agent.board->buffer_count ? edge_agent.board->buffer_bytes : 0);
    edge_write_flag_field(out, "low_urgent", system.is_low_urgent);
    edge_write_flag_field(out, "signed", edge_agent.is_signed != NULL);
    char digits[2 * sizeof edge_agent.nonce];
    for (size_t i = 0; i < sizeof digits; i++) digits[i] = "0123456789abcdef"[edge_agent.nonce[i / 2] >> (i % 2 ? 0 : 4) & 15];
    edge_write_text(out, "nonce");
    edge_write_text_of(out, digits, sizeof digits);
}

/* Cursors and timestamps restart at each boot. Clients detect that by a change of "start". */
static void write_time_and_boot_id(edge_out *out) {
    edge_write_field(out, "now", (uint32_t)edge_now_ms());
    uint32_t boot_id;
    memcpy(&boot_id, edge_agent.nonce, sizeof boot_id);
    edge_write_field(out, "start", boot_id + edge_agent.renumbered);
}

static bool task_entry(edge_out *out, uint32_t index) {
    edge_task task = {0};
    if (!edge_port_task(index, &task)) return false;
    edge_write_list(out);
    edge_write_whole(out, task.number);
    edge_write_name(out, task.name);
    edge_write_number(out, task.priority);
    edge_write_whole(out, task.state);
    write_optional_number(out, task.stack_bytes);
    write_optional_number(out, task.stack_free_bytes);
    write_optional_number(out, task.runtime);
    edge_write_end(out);
    return true;
}

/* Write an entry that consists of a name and four numbers. */
static bool write_named_numbers(edge_out *out, const char *name, int64_t first, int64_t second, int64_t third, int64_t fourth) {
    edge_write_list(out);
    edge_write_name(out, name);
    write_optional_number(out, first);
    write_optional_number(out, second);
    write_optional_number(out, third);
    write_optional_number(out, fourth);
    edge_write_end(out);
    return true;
}

static bool heap_entry(edge_out *out, uint32_t index) {
    edge_heap heap = {0};
    return edge_port_heap(index, &heap)
           && write_named_numbers(out, heap.name, heap.bytes, heap.free, heap.lowest_free, heap.largest_free);
}

static bool pool_entry(edge_out *out, uint32_t index) {
    edge_pool pool = {0};
    return edge_port_pool(index, &pool)
           && write_named_numbers(out, pool.name, pool.block_bytes, pool.blocks, pool.free, pool.lowest_free);
}

static bool job_entry(edge_out *out, uint32_t index) {
    if (index >= edge_agent.board->job_count) return false;
    edge_port_lock();
    edge_job_state state = edge_agent.board->job_states[index];
    edge_port_unlock();
    edge_write_list(out);
    edge_write_name(out, edge_agent.board->jobs[index].name);
    edge_write_whole(out, edge_agent.board->jobs[index].period_us);
    edge_write_whole(out, edge_agent.board->jobs[index].deadline_us);
    edge_write_whole(out, state.runs);
    edge_write_whole(out, state.missed);
    edge_write_whole(out, state.longest_us);
    edge_write_whole(out, state.latest_us);
    edge_write_whole(out, state.task);
    edge_write_end(out);
    return true;
}

static bool lock_entry(edge_out *out, uint32_t index) {
    if (index >= edge_agent.board->lock_count) return false;
    edge_port_lock();
    edge_lock_state state = edge_agent.board->lock_states[index];
    edge_port_unlock();
    int64_t owner = state.is_taken ? (int64_t)state.owner : EDGE_UNKNOWN;
    return write_named_numbers(out, edge_agent.board->locks[index], owner, state.waiters, state.inversions, state.longest_wait_us);
}

static bool timer_entry(edge_out *out, uint32_t index) {
    edge_timer timer = {0};
    if (!edge_port_timer(index, &timer)) return false;
    edge_write_list(out);
    edge_write_name(out, timer.name);
    edge_write_number(out, timer.period_ms);
    write_optional_number(out, timer.left_ms);
    edge_write_end(out);
    return true;
}

static bool point_entry(edge_out *out, uint32_t index) {
    if (index >= edge_agent.board->point_count) return false;
    const edge_point *point = &edge_agent.board->points[index];
    edge_write_list(out);
    edge_write_name(out, point->name);
    edge_write_name(out, point->unit);
    edge_write_whole(out, edge_agent.board->point_states[index].value.type);
    edge_write_whole(out, point->write != NULL);
    edge_write_end(out);
    return true;
}

/* End the list of entries that starts at `first`, and add `next` if the page is full. */
static void end_page(edge_out *out, uint32_t first, uint32_t next) {
    bool is_full = !has_space(out);
    edge_write_end(out);
    if (is_full) edge_write_field(out, "next", next);
    if (is_full && next == first) out->is_full = true; /* no entry fits: paging would never end */
}

/* Write as many entries as fit, starting at `from`. */
static void write_page(edge_out *out, const char *key, write_entry *entry, uint32_t from) {
    uint32_t first = from;
    edge_begin_list_field(out, key);
    while (has_space(out) && entry(out, from)) from++;
    end_page(out, first, from);
}

static void write_tasks(edge_out *out, uint32_t from) {
    write_page(out, "tasks", task_entry, from);
    if (edge_read_system().has_unlisted_tasks) edge_write_field(out, "unlisted", 1); /* PAGE_RESERVE includes space for this */
}

/* Write the heaps followed by the pools. `from` indexes the combined list. */
static void write_memory(edge_out *out, uint32_t from) {
    uint32_t first = from, heaps = 0;
    edge_heap heap;
    while (edge_port_heap(heaps, &heap)) heaps++;
    edge_begin_list_field(out, "heaps");
    while (has_space(out) && from < heaps && heap_entry(out, from)) from++;
    edge_write_end(out);
    edge_begin_list_field(out, "pools");
    while (has_space(out) && from >= heaps && pool_entry(out, from - heaps)) from++;
    end_page(out, first, from);
}

/* Write the points that changed after `since`, oldest change first, as many as fit. */
static void write_values(edge_out *out, uint32_t since) {
    uint32_t cursor = since;
    edge_begin_list_field(out, "values");
    for (bool has_more = true; has_more && has_space(out);) {
        has_more = false;
        uint16_t point = 0;
        edge_port_lock();
        uint32_t next = UINT32_MAX;
        for (uint16_t i = 0; i < edge_agent.board->point_count; i++) {
            uint32_t changed = edge_agent.board->point_states[i].changed;
            if (changed > cursor && changed < next) next = changed, point = i, has_more = true;
        }
        edge_point_state state = {0};
        if (has_more) state = edge_agent.board->point_states[point];
        edge_port_unlock();
        if (!has_more) break;
        cursor = next;
        edge_write_list(out);
        edge_write_whole(out, point);
        if (state.is_good) edge_write_value(out, &state.value);
        else edge_write_nothing(out);
        edge_write_whole(out, state.at_ms);
        edge_write_end(out);
    }
    bool is_full = !has_space(out);
    edge_write_end(out);
    if (is_full && cursor == since) out->is_full = true; /* no entry fits: paging would never end */
    if (is_full) edge_write_field(out, "more", 1);
    edge_write_field(out, "cursor", cursor);
    write_time_and_boot_id(out);
}

/* Write the retained events that were added after `since`. */
static void write_events(edge_out *out, const edge_events *events, uint32_t since) {
    edge_port_lock();
    uint32_t last = events->added;
    edge_port_unlock();
    uint32_t first = last > EDGE_EVENTS ? last - EDGE_EVENTS : 0;
    edge_write_field(out, "lost", since < first ? first - since : 0);
    if (since < first) since = first;
    edge_begin_list_field(out, "events");
    for (; since < last && has_space(out); since++) {
        edge_port_lock();
        edge_event event = events->last[since % EDGE_EVENTS];
        edge_port_unlock();
        if (event.number != since + 1) continue; /* overwritten in the meantime: the next request counts it as lost */
        edge_write_list(out);
        if (event.text == NULL) {
            edge_write_whole(out, event.kind);
            edge_write_whole(out, event.which);
        } else {
            edge_write_text_of(out, event.text, edge_truncated_size(event.text, 60));
        }
        edge_write_number(out, event.text == NULL ? (int64_t)event.value : (int32_t)event.value);
        edge_write_whole(out, event.at_ms);
        edge_write_end(out);
    }
    edge_write_end(out);
    edge_write_field(out, "cursor", since);
    write_time_and_boot_id(out);
}

void edge_write_group_details(edge_out *out) {
    edge_begin_list_field(out, "groups");
    edge_write_map(out);
    edge_write_field(out, "group", EDGE_GROUP);
    edge_write_text_field(out, "name", "edge-gateway");
    edge_write_end(out);
    edge_write_end(out);
}

void edge_write_task_statistics(edge_out *out) {
    edge_task task = {0};
    edge_write_text(out, "tasks");
    edge_write_map(out);
    for (uint32_t i = 0; edge_port_task(i, &task); i++) {
        char digits[11], *first = digits + sizeof digits - 1; /* tasks without a name are listed by number */
        uint32_t remaining = task.number;
        for (*first = 0; first == digits + sizeof digits - 1 || remaining; remaining /= 10) *--first = (char)('0' + remaining % 10);
        edge_write_name(out, task.name == NULL || !*task.name ? first : task.name);
        edge_write_map(out);
        edge_write_text(out, "prio");
        edge_write_number(out, task.priority);
        edge_write_field(out, "tid", task.number);
        edge_write_field(out, "state", task.state);
        if (task.stack_bytes != EDGE_UNKNOWN) edge_write_field(out, "stksiz", (uint32_t)task.stack_bytes / 4);
        if (task.stack_bytes != EDGE_UNKNOWN && task.stack_free_bytes != EDGE_UNKNOWN)
            edge_write_field(out, "stkuse", (uint32_t)(task.stack_bytes - task.stack_free_bytes) / 4);
        edge_write_end(out);
    }
    edge_write_end(out);
}

uint16_t edge_handle_read(uint8_t command, edge_in body, edge_out *out) {
    uint32_t from = 0;
    if (!edge_find_optional_number(body, "from", &from)) return INVALID;
    switch (command) {
    case ABOUT: write_about(out); return OK;
    case TASKS: write_tasks(out, from); return OK;
    case MEMORY: write_memory(out, from); return OK;
    case INTERRUPTS:
        if (edge_agent.interrupts == NULL) return NOT_SUPPORTED; /* an empty list would say that the board has none */
        write_page(out, "interrupts", edge_agent.write_interrupt, from);
        return OK;
    case JOBS: write_page(out, "jobs", job_entry, from); return OK;
    case LOCKS: write_page(out, "locks", lock_entry, from); return OK;
    case POINTS: write_page(out, "points", point_entry, from); return OK;
    case VALUES: write_values(out, from); return OK;
    case EVENTS: write_events(out, &edge_agent.events, from); return OK;
    case TIMERS: write_page(out, "timers", timer_entry, from); return OK;
    case LOG: write_events(out, &edge_agent.log, from); return OK;
    case BUFFER: return edge_read_buffer(body, out);
    default: return NOT_SUPPORTED;
    }
}
