/* `checks NAME` runs one unit test with access to the agent's internals. A failure prints the line number and exits. */
#include "agent.c"
#include "port.h"
#include "serial.h"

#include <stdio.h>
#include <stdlib.h>

#define IS(what) ((what) ? (void)0 : (fprintf(stderr, "line %d: not so: %s\n", __LINE__, #what), exit(1)))

enum { POINT_COUNT = 3 };

static bool reject_write(uint16_t point, const edge_value *value) { return (void)point, (void)value, false; }

static const edge_point points[POINT_COUNT] = {{"0123456789012345678901234567890\xC3\xBCxyz", "\xC2\xB0""C", NULL}, {"b", "", reject_write}, {"c", "", NULL}};
static const edge_job jobs[1] = {{"control", 10000, 8000, NULL}};
static const char *const locks[1] = {"bus"};
static const edge_control controls[] = {{"control", EDGE_SUSPEND | EDGE_PRIORITY}, {"agent", EDGE_SUSPEND}, {"timer", EDGE_MASK}};
static const edge_interrupt declared[] = {{"timer", 7}, {"uart", 3}};
static edge_interrupt_state interrupt_states[2];
static edge_interrupts interrupts = {declared, interrupt_states, 2, desk_mask};
static edge_point_state point_states[POINT_COUNT];
static edge_job_state job_states[1];
static edge_lock_state lock_states[1];
static uint8_t buffers[2 * 8];
static edge_buffer_state buffer_states[2];
static const edge_board desk = {
    .buffers = buffers, .buffer_states = buffer_states, .buffer_count = 2, .buffer_bytes = 8, .watchdog_ms = 500, .trial_ms = 600000,
    .name = "desk", .points = points, .point_states = point_states, .jobs = jobs, .job_states = job_states, .locks = locks,
    .lock_states = lock_states, .controls = controls, .point_count = POINT_COUNT, .job_count = 1, .lock_count = 1, .control_count = 3};

static uint8_t request[EDGE_MESSAGE_BYTES], response[EDGE_MESSAGE_BYTES];
static uint32_t session_id, last_sequence;

static size_t send_request(uint8_t operation, uint16_t group, uint8_t command, edge_out *out, size_t capacity) {
    size_t length = (size_t)(out->at - request) - HEADER_BYTES;
    uint8_t header[HEADER_BYTES] = {operation, 0, (uint8_t)(length >> 8), (uint8_t)length, (uint8_t)(group >> 8), (uint8_t)group, 1, command};
    memcpy(request, header, sizeof header);
    return edge_answer(request, HEADER_BYTES + length, response, capacity);
}

static edge_out begin_body(void) {
    edge_out out = {request + HEADER_BYTES, request + sizeof request, false};
    edge_write_map(&out);
    return out;
}

static uint32_t response_field(size_t size, const char *key, uint32_t fallback) {
    edge_in value;
    uint32_t number = fallback;
    if (edge_find((edge_in){response + HEADER_BYTES, response + size}, key, &value)) IS(edge_read_number(value, &number));
    return number;
}

static size_t read_from(uint8_t command, uint32_t from) {
    edge_out out = begin_body();
    edge_write_field(&out, "from", from);
    edge_write_end(&out);
    return send_request(READ, EDGE_GROUP, command, &out, sizeof response);
}

/* Store the first number of each entry of a list, and return the number of entries. */
static uint32_t read_entries(size_t size, const char *key, uint32_t *numbers, uint32_t capacity) {
    edge_in list, entry;
    uint32_t count = 0;
    IS(edge_find((edge_in){response + HEADER_BYTES, response + size}, key, &list));
    for (list.at++; *list.at != 0xFF; count++) {
        entry = (edge_in){list.at + 1, list.end};
        if (count < capacity && !edge_read_number(entry, &numbers[count])) numbers[count] = UINT32_MAX;
        for (int depth = 0;;) { /* in these entries, 0xFF occurs only as the end marker */
            if (*list.at == 0x9F) depth++;
            if (*list.at++ == 0xFF && !--depth) break;
        }
    }
    return count;
}

static uint32_t send_control(edge_control_kind kind, uint32_t target, uint32_t ms, int32_t value) {
    edge_out out = begin_body();
    edge_write_field(&out, "session", session_id);
    edge_write_field(&out, "number", ++last_sequence);
    edge_write_field(&out, "do", kind);
    edge_write_field(&out, "target", target);
    edge_write_field(&out, "ms", ms);
    edge_write_text(&out, "value"), edge_write_number(&out, value);
    edge_write_end(&out);
    return response_field(send_request(WRITE, EDGE_GROUP, CONTROL, &out, sizeof response), "rc", OK);
}

/* Open a session and return its ID, or 0 on failure. */
static uint32_t send_open(uint32_t after) {
    edge_out out = begin_body();
    edge_write_field(&out, "after", after);
    edge_write_end(&out);
    return response_field(send_request(WRITE, EDGE_GROUP, OPEN, &out, sizeof response), "session", 0);
}

static void replayed_open_request_evicts_no_session(void) {
    for (int round = 0; round < 9; round++) IS(!send_open(0));
    IS(send_control(EDGE_PRIORITY, 2, 1000, 9) == OK);
    IS(send_open(edge_agent.sessions_opened) && send_control(EDGE_PRIORITY, 2, 1000, 9) == OK);
}

static uint32_t send_buffer(uint32_t handle, uint32_t ms, uint32_t offset, const char *data, uint32_t *returned_handle) {
    edge_out out = begin_body();
    edge_write_field(&out, "session", session_id);
    edge_write_field(&out, "number", ++last_sequence);
    edge_write_field(&out, "handle", handle);
    edge_write_field(&out, "ms", ms);
    edge_write_field(&out, "off", offset);
    edge_write_text(&out, "data");
    edge_write_bytes(&out, (const uint8_t *)data, strlen(data));
    edge_write_end(&out);
    size_t size = send_request(WRITE, EDGE_GROUP, BUFFER, &out, sizeof response);
    *returned_handle = response_field(size, "handle", 0);
    return response_field(size, "rc", OK);
}

static void tick_after(uint64_t ms) {
    desk_now_us += ms * 1000;
    edge_tick();
}

static void rejected_change_keeps_the_existing_lease(void) {
    IS(send_control(EDGE_PRIORITY, 2, 1000, 9) == OK);
    IS(send_control(EDGE_PRIORITY, 2, 60000, 999) == NOT_SUPPORTED);
    IS(desk_tasks[1].priority == 9);
    tick_after(1001);
    IS(desk_tasks[1].priority == 5);
}

static void failed_revert_is_retried(void) {
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == OK);
    desk_controls_succeed = false;
    IS(send_control(EDGE_SUSPEND, 2, 0, 0) == REJECTED);
    tick_after(1001);
    IS(desk_tasks[1].state == EDGE_SUSPENDED && edge_agent.events.added == 0);
    desk_controls_succeed = true;
    tick_after(100);
    IS(desk_tasks[1].state == EDGE_READY && edge_agent.events.added == 1);
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == OK);
    desk_task_count = 1; /* the task ends, and so does its lease */
    tick_after(1001);
    tick_after(100);
    IS(edge_agent.events.added == 2); /* the lease ended exactly once */
}

static void agent_and_lock_holders_cannot_be_suspended(void) {
    IS(send_control(EDGE_SUSPEND, 1, 1000, 0) == DENIED);
    lock_states[0] = (edge_lock_state){.owner = 2, .is_taken = true};
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == BUSY);
    edge_lock_given(0);
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == OK);
}

static void task_is_suspended_only_between_jobs(void) {
    edge_job_begins(0);
    job_states[0].task = 2;
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == BUSY);
    edge_job_ends(0);
    IS(send_control(EDGE_SUSPEND, 2, 1000, 0) == OK);
}

static void reset_ends_leases_first(void) {
    IS(send_control(EDGE_MASK, 7, 1000, 0) == OK && desk_is_masked);
    edge_out out = begin_body();
    edge_write_end(&out);
    IS(response_field(send_request(WRITE, SYSTEM_GROUP, RESET, &out, sizeof response), "rc", OK) == OK);
    IS(desk_is_reset && !desk_is_masked);
}

static void run_handler(uint16_t interrupt, uint64_t us) {
    edge_interrupt_begins(interrupt);
    desk_now_us += us;
    edge_interrupt_ends(interrupt);
}

/* Return whether the list of interrupts has this entry: number, name, count, longest duration, masked. */
#define LISTS_INTERRUPT(entry) lists_interrupt("\x9F" entry "\xFF", sizeof entry + 1)

static bool lists_interrupt(const char *entry, size_t entry_size) {
    size_t size = read_from(INTERRUPTS, 0);
    for (size_t at = 0; at + entry_size <= size; at++) {
        if (!memcmp(response + at, entry, entry_size)) return true;
    }
    return false;
}

static void nested_interrupts_are_counted_and_timed_while_a_task_holds_the_lock(void) {
    edge_port_lock();
    edge_interrupt_begins(0);
    desk_now_us += 5;
    run_handler(1, 4);
    edge_interrupt_ends(0);
    run_handler(0, 2);
    edge_port_unlock();
    IS(LISTS_INTERRUPT("\x07\x65timer\x02\x09\x00") && LISTS_INTERRUPT("\x03\x64uart\x01\x04\x00"));
}

static void interrupt_count_does_not_wrap_around(void) {
    for (int half = 0; half < 4; half++) interrupt_states[0].runs += 1U << 31, tick_after(100);
    run_handler(0, 1);
    IS(LISTS_INTERRUPT("\x07\x65timer\x1B\x00\x00\x00\x02\x00\x00\x00\x01\x01\x00"));
}

static void only_an_allowed_interrupt_is_masked_until_its_lease_ends(void) {
    IS(send_control(EDGE_MASK, 3, 1000, 0) == DENIED && send_control(EDGE_MASK, 2, 1000, 0) == MISSING);
    IS(send_control(EDGE_MASK, 7, 1000, 0) == OK);
    tick_after(999);
    IS(desk_is_masked && LISTS_INTERRUPT("\x07\x65timer\x00\x00\x01") && LISTS_INTERRUPT("\x03\x64uart\x00\x00\x00"));
    desk_controls_succeed = false;
    tick_after(1);
    IS(LISTS_INTERRUPT("\x07\x65timer\x00\x00\x01"));
    desk_controls_succeed = true;
    tick_after(100);
    IS(!desk_is_masked && LISTS_INTERRUPT("\x07\x65timer\x00\x00\x00"));
}

static void firmware_without_interrupts_or_masking_does_not_support_them(void) {
    interrupts.mask = NULL;
    IS(send_control(EDGE_MASK, 7, 1000, 0) == NOT_SUPPORTED && LISTS_INTERRUPT("\x07\x65timer\x00\x00\x00"));
    edge_begin(&desk);
    session_id = send_open(0);
    IS(send_control(EDGE_MASK, 7, 1000, 0) == MISSING);
    IS(response_field(read_from(INTERRUPTS, 0), "rc", OK) == NOT_SUPPORTED);
}

static void change_with_sequence_number_zero_is_rejected(void) {
    last_sequence = UINT32_MAX; /* the next sequence number is 0 */
    IS(send_control(EDGE_PRIORITY, 2, 1000, 9) == INVALID);
}

static void hung_or_stopped_job_misses_its_deadline(void) {
    edge_job_begins(0);
    tick_after(7);
    IS(!job_states[0].missed);
    tick_after(100);
    tick_after(100);
    IS(job_states[0].missed == 1 && edge_agent.events.added == 1);
    edge_job_ends(0);
    IS(job_states[0].missed == 1 && job_states[0].runs == 1);
    tick_after(100); /* the next run did not start */
    IS(job_states[0].missed == 2);
}

static void lock_timeout_removes_the_waiter(void) {
    edge_lock_taken(0, 5);
    edge_lock_wanted(0, 6);
    edge_lock_given_up(0);
    IS(!lock_states[0].waiters);
}

static void long_durations_saturate(void) {
    edge_job_begins(0);
    desk_now_us += ((uint64_t)1 << 32) + 5; /* 72 minutes */
    edge_job_ends(0);
    IS(job_states[0].missed == 1 && job_states[0].longest_us == UINT32_MAX);
    edge_lock_taken(0, 1);
    edge_lock_wanted(0, 2);
    desk_now_us += ((uint64_t)1 << 32) + 5;
    edge_lock_taken(0, 2);
    IS(lock_states[0].longest_wait_us == UINT32_MAX);
}

static void old_value_does_not_appear_recent_after_49_days(void) {
    edge_set(0, (edge_value){.type = EDGE_INT, .is.whole = 1});
    for (int hour = 0; hour < 24 * 50; hour++) tick_after(3600001);
    IS((uint32_t)edge_now_ms() - point_states[0].at_ms > 24U * 24 * 3600 * 1000);
}

static void no_change_or_event_is_lost_when_counters_wrap(void) {
    edge_set(0, (edge_value){.type = EDGE_INT, .is.whole = 1});
    uint32_t numbers[POINT_COUNT], cursor, start = response_field(read_from(VALUES, 0), "start", 0);
    edge_agent.changes = UINT32_MAX - 3;
    for (int round = 2; round < 9; round++) {
        cursor = response_field(read_from(VALUES, edge_agent.changes), "cursor", 0);
        edge_set(1, (edge_value){.type = EDGE_INT, .is.whole = round});
        size_t size = read_from(VALUES, cursor);
        if (response_field(size, "start", 0) != start) size = read_from(VALUES, 0); /* as clients do */
        uint32_t count = read_entries(size, "values", numbers, POINT_COUNT);
        IS(count && numbers[count - 1] == 1);
        start = response_field(size, "start", 0);
    }
    edge_agent.events.added = UINT32_MAX;
    edge_add_event(MISSED, 0, 5);
    size_t size = read_from(EVENTS, UINT32_MAX);
    IS(response_field(size, "start", 0) != start);
    IS(read_entries(read_from(EVENTS, 0), "events", numbers, POINT_COUNT) == 1);
}

static void paging_lists_all_heaps_and_pools_and_terminates(void) {
    uint32_t heaps = 0, pools = 0, from = 0, pages = 0;
    do {
        size_t size = read_from(MEMORY, from);
        heaps += read_entries(size, "heaps", NULL, 0);
        pools += read_entries(size, "pools", NULL, 0);
        from = response_field(size, "next", 0);
        IS(++pages < 9);
    } while (from);
    IS(heaps == DESK_HEAPS && pools == DESK_POOLS);
    edge_out out = begin_body();
    edge_write_end(&out);
    for (uint8_t command = TASKS; command <= POINTS; command++) /* not even one entry fits */
        IS(response_field(send_request(READ, EDGE_GROUP, command, &out, 60), "rc", OK) == TOO_LONG);
}

static void names_are_truncated_at_character_boundaries(void) {
    edge_in list;
    const char *name;
    size_t size = read_from(POINTS, 0), length;
    IS(edge_find((edge_in){response + HEADER_BYTES, response + size}, "points", &list));
    IS(edge_read_text((edge_in){list.at + 2, list.end}, &name, &length) && length == 31);
}

static void lock_reports_do_not_call_edge_port_system(void) {
    edge_lock_taken(0, 5);
    edge_lock_wanted(0, 2); /* a lower number is more urgent on this system */
    IS(lock_states[0].inversions == 1 && !desk_system_calls_in_lock);
}

static void unnamed_tasks_are_listed_by_number(void) {
    edge_out out = begin_body();
    edge_in tasks, task;
    edge_write_end(&out);
    size_t size = send_request(READ, SYSTEM_GROUP, TASK_STATISTICS, &out, sizeof response);
    IS(edge_find((edge_in){response + HEADER_BYTES, response + size}, "tasks", &tasks));
    IS(edge_find(tasks, "3", &task) && edge_find(tasks, "control", &task));
}

static void buffer_is_filled_in_chunks_and_freed_when_its_lease_ends(void) {
    uint32_t first, second, third;
    size_t size;
    IS(send_buffer(0, 1000, 0, "recipe", &first) == OK && first);
    IS(send_buffer(first, 1000, 6, "-7", &second) == OK && second == first);
    IS(!memcmp(edge_buffer(first, &size), "recipe-7", 8) && size == 8);
    IS(send_buffer(first, 1000, 8, "x", &second) == TOO_LONG && send_buffer(0, 1000, 1, "x", &second) == TOO_LONG); /* a gap */
    IS(send_buffer(0, 5000, 0, "b", &second) == OK && send_buffer(0, 1000, 0, "c", &third) == NO_MEMORY);
    last_sequence--; /* repeat the same request */
    IS(send_buffer(0, 1000, 0, "c", &third) == NO_MEMORY);
    tick_after(1001);
    IS(edge_buffer(first, &size) == NULL && edge_buffer(second, &size) != NULL && edge_buffer(0, &size) == NULL);
    IS(send_buffer(first, 1000, 0, "", &third) == MISSING);
    IS(send_buffer(0, 1000, 0, "c", &third) == OK && third != first && size == 1);
    last_sequence--;
    IS(send_buffer(0, 1000, 0, "c", &first) == OK && first == third); /* no second buffer is allocated */
    IS(send_buffer(third, 0, 0, "", &first) == OK && edge_buffer(third, &size) == NULL);
}

static void unconfirmed_image_resets_the_board(void) {
    desk_is_trial = true;
    tick_after(599000 - desk_now_us / 1000);
    IS(!desk_is_reset);
    IS(send_control(EDGE_MASK, 7, 60000, 0) == OK);
    tick_after(1001);
    IS(desk_is_reset && !desk_is_masked);
}

static void confirmed_image_keeps_running(void) {
    tick_after(700000);
    IS(!desk_is_reset);
}

static void longest_watchdog_feed_interval_is_reported(void) {
    for (int step = 1; step < 5; step++) edge_watchdog_fed(), desk_now_us += (uint64_t)step * 100000;
    edge_watchdog_fed();
    edge_watchdog_fed();
    size_t size = read_from(ABOUT, 0);
    IS(response_field(size, "watchdog", 0) == 500 && response_field(size, "unfed", 0) == 400);
}

static void log_keeps_the_latest_lines_and_reports_lost_ones(void) {
    uint32_t numbers[EDGE_EVENTS];
    for (int line = 0; line < EDGE_EVENTS + 3; line++) edge_log("pump dry", -line);
    size_t size = read_from(LOG, 0);
    IS(response_field(size, "lost", 0) == 3);
    uint32_t count = read_entries(size, "events", numbers, EDGE_EVENTS), cursor = response_field(size, "cursor", 0);
    while (cursor < EDGE_EVENTS + 3) {
        size = read_from(LOG, cursor);
        count += read_entries(size, "events", numbers, EDGE_EVENTS);
        cursor = response_field(size, "cursor", 0);
    }
    IS(count == EDGE_EVENTS && edge_agent.events.added == 0);
}

static uint8_t lines[EDGE_MESSAGE_BYTES];
static size_t lines_size;
static void add_to_lines(uint8_t byte) { lines[lines_size++] = byte; }

static void message_after_a_truncated_one_is_handled(void) {
    static const char text[] = "a text that is so long that its message takes two lines of a serial port, of which the second one is short";
    static edge_serial serial;
    edge_out out = begin_body();
    size_t message_size = 0;
    edge_write_text(&out, "d"), edge_write_text(&out, text), edge_write_end(&out);
    size_t response_size = send_request(WRITE, SYSTEM_GROUP, ECHO, &out, sizeof response), size = (size_t)(out.at - request);
    edge_serial_send(request, size, add_to_lines);
    for (size_t i = 0; i < lines_size / 2; i++) IS(!edge_serial_take(&serial, lines[i]));
    for (size_t i = 0; i < lines_size; i++) IS(!message_size), message_size = edge_serial_take(&serial, lines[i]);
    IS(message_size == size && edge_answer(serial.message + 2, message_size, response, sizeof response) == response_size);
}

static const struct {
    const char *name;
    void (*check)(void);
} checks[] = {
#define CHECK(name) {#name, name}
    CHECK(rejected_change_keeps_the_existing_lease),
    CHECK(failed_revert_is_retried),
    CHECK(agent_and_lock_holders_cannot_be_suspended),
    CHECK(replayed_open_request_evicts_no_session),
    CHECK(task_is_suspended_only_between_jobs),
    CHECK(reset_ends_leases_first),
    CHECK(nested_interrupts_are_counted_and_timed_while_a_task_holds_the_lock),
    CHECK(interrupt_count_does_not_wrap_around),
    CHECK(only_an_allowed_interrupt_is_masked_until_its_lease_ends),
    CHECK(firmware_without_interrupts_or_masking_does_not_support_them),
    CHECK(change_with_sequence_number_zero_is_rejected),
    CHECK(hung_or_stopped_job_misses_its_deadline),
    CHECK(lock_timeout_removes_the_waiter),
    CHECK(long_durations_saturate),
    CHECK(old_value_does_not_appear_recent_after_49_days),
    CHECK(no_change_or_event_is_lost_when_counters_wrap),
    CHECK(paging_lists_all_heaps_and_pools_and_terminates),
    CHECK(names_are_truncated_at_character_boundaries),
    CHECK(lock_reports_do_not_call_edge_port_system),
    CHECK(unnamed_tasks_are_listed_by_number),
    CHECK(buffer_is_filled_in_chunks_and_freed_when_its_lease_ends),
    CHECK(unconfirmed_image_resets_the_board),
    CHECK(confirmed_image_keeps_running),
    CHECK(longest_watchdog_feed_interval_is_reported),
    CHECK(message_after_a_truncated_one_is_handled),
    CHECK(log_keeps_the_latest_lines_and_reports_lost_ones),
};

int main(int argc, char **argv) {
    edge_begin(&desk);
    edge_watch_interrupts(&interrupts);
    session_id = send_open(0);
    for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
        if (argc < 2) puts(checks[i].name);
        else if (!strcmp(checks[i].name, argv[1])) return checks[i].check(), 0;
    }
    return argc < 2 ? 0 : 2;
}
