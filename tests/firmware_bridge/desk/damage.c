/* `damage COUNT SEED` sends the agent COUNT randomly corrupted messages. Each must get either a well-formed CBOR response or
 * none, and neither the sanitisers nor the flash memory may report anything. */
#include "cbor.c"
#include "flash.h"
#include "port.h"
#include "serial.h"

#include <stdio.h>
#include <stdlib.h>

enum { POINT_COUNT = 4 };

static bool accept_write(uint16_t point, const edge_value *value) { return edge_set(point, *value), true; }
static bool start(void) { return true; }

static const edge_point points[POINT_COUNT] = {{"a", "", accept_write}, {"b", NULL, NULL}, {NULL, "", accept_write}, {"d", "", accept_write}};
static const edge_job jobs[1] = {{"control", 10000, 8000, start}};
static const char *const locks[1] = {"bus"};
static const edge_control controls[] = {{"control", EDGE_SUSPEND | EDGE_PRIORITY}, {"timer", EDGE_MASK}};
static const edge_interrupt declared[] = {{"timer", 7}, {"uart", 3}};
static edge_interrupt_state interrupt_states[2];
static edge_interrupts interrupts = {declared, interrupt_states, 2, desk_mask};
static edge_point_state point_states[POINT_COUNT];
static edge_job_state job_states[1];
static edge_lock_state lock_states[1];
static uint8_t buffers[3 * 40];
static edge_buffer_state buffer_states[3];
static edge_board board = {
    .buffers = buffers, .buffer_states = buffer_states, .buffer_count = 3, .buffer_bytes = 40, .watchdog_ms = 500,
    .name = "desk", .points = points, .point_states = point_states, .jobs = jobs, .job_states = job_states, .locks = locks,
    .lock_states = lock_states, .controls = controls, .point_count = POINT_COUNT, .job_count = 1, .lock_count = 1, .control_count = 2};
static const uint8_t key[EDGE_KEY_BYTES] = {1, 2, 3};

static uint64_t random_state;

static uint32_t random_below(uint32_t limit) { /* splitmix64 */
    uint64_t mixed = random_state += 0x9E3779B97F4A7C15;
    mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9;
    mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB;
    return (uint32_t)((mixed ^ mixed >> 31) >> 32) % limit;
}

static void write_random_value(edge_out *out, int depth) {
    static const int64_t NUMBERS[] = {0, 1, 2, 3, 7, 100, 65536, INT32_MAX, UINT32_MAX, INT64_MAX, INT64_MIN, -1};
    edge_value real = {.type = EDGE_FLOAT, .is.real = (float)random_below(1000) / 7};
    switch (random_below(depth ? 7 : 5)) {
    case 0: edge_write_value(out, &real); break;
    case 1: edge_write_text_of(out, "some text that is longer than any name is", random_below(41)); break;
    case 2:
        if (random_below(2)) edge_write_nothing(out);
        else edge_write_value(out, &(edge_value){.type = EDGE_BOOL, .is.flag = random_below(2)});
        break;
    case 3:
    case 4: edge_write_number(out, NUMBERS[random_below(sizeof NUMBERS / sizeof *NUMBERS)]); break;
    case 5:
        edge_write_list(out);
        for (uint32_t remaining = random_below(4); remaining; remaining--) write_random_value(out, depth - 1);
        edge_write_end(out);
        break;
    default:
        edge_write_map(out);
        for (uint32_t remaining = random_below(4); remaining; remaining--)
            edge_write_text(out, "ms"), write_random_value(out, depth - 1);
        edge_write_end(out);
    }
}

static uint32_t session, sequence, responses, changes;

static size_t random_message(uint8_t *message, size_t capacity) {
    static const char *const KEYS[] = {"from", "d", "point", "value", "job", "do", "target", "ms", "handle", "off", "mac"};
    edge_out out = {message + 8, message + capacity, false};
    bool is_system = !random_below(5);
    edge_write_map(&out);
    if (random_below(8)) { /* usually a change that the agent executes */
        edge_write_text(&out, "session"), edge_write_number(&out, session);
        edge_write_text(&out, "number"), edge_write_number(&out, ++sequence);
    }
    if (random_below(2)) edge_write_text(&out, "after"), edge_write_number(&out, session);
    for (size_t i = 0; i < sizeof KEYS / sizeof *KEYS; i++) {
        if (!random_below(4)) continue;
        edge_write_text(&out, KEYS[i]);
        if (random_below(3)) edge_write_number(&out, random_below(9));
        else write_random_value(&out, 9);
    }
    if (random_below(2)) edge_write_text(&out, "data"), edge_write_bytes(&out, key, random_below(EDGE_KEY_BYTES));
    edge_write_end(&out);
    size_t length = (size_t)(out.at - message) - 8;
    uint8_t header[8] = {(uint8_t)(random_below(2) * 2 | 8), 0, (uint8_t)(length >> 8), (uint8_t)length, 0,
                         is_system ? 0 : EDGE_GROUP, (uint8_t)random_below(256), (uint8_t)random_below(18)};
    memcpy(message, header, sizeof header);
    return length + 8;
}

static size_t corrupt(uint8_t *message, size_t size) {
    for (uint32_t remaining = random_below(4); remaining; remaining--)
        message[random_below((uint32_t)size)] = (uint8_t)random_below(256);
    if (!random_below(8)) size = random_below((uint32_t)size + 1);
    if (size >= 8 && random_below(4)) message[2] = (uint8_t)((size - 8) >> 8), message[3] = (uint8_t)(size - 8);
    return size;
}

static desk_file file;
static uint32_t file_offset, uploads, trials;

/* Choose the next file to upload. Often its header or the entries after its program are corrupt. */
static void choose_file(void) {
    file = desk_image((uint8_t)random_below(4), random_below(600));
    if (!random_below(4)) corrupt(file.bytes, 32);
    if (!random_below(3)) corrupt(file.bytes + file.hash_at - 16, 16);
    if (!random_below(8)) file.size -= random_below(130);
    desk_hash_file(&file);
    file_offset = 0;
}

static void write_chunk(edge_out *out) {
    uint32_t offset = file_offset < file.size ? file_offset : 0, size = random_below(350);
    edge_write_text(out, "off"), edge_write_number(out, offset);
    edge_write_text(out, "len"), edge_write_number(out, file.size);
    edge_write_text(out, "sha"), edge_write_bytes(out, file.sha, random_below(2) ? 32 : random_below(32));
    edge_write_text(out, "data"), edge_write_bytes(out, file.bytes + offset, size < file.size - offset ? size : file.size - offset);
}

/* Return a message that usually continues an update. */
static size_t random_image_message(uint8_t *message, size_t capacity) {
    static const char *const KEYS[] = {"off", "len", "sha", "data", "image", "upgrade", "hash", "confirm", "slot", "query"};
    edge_out out = {message + 8, message + capacity, false};
    uint8_t group = 1, command = random_below(9) ? file_offset < file.size : (uint8_t)random_below(9);
    if (command == 8) group = 0;
    edge_write_map(&out);
    if (!random_below(6)) edge_write_text(&out, KEYS[random_below(sizeof KEYS / sizeof *KEYS)]), write_random_value(&out, 1);
    if (command == 1) write_chunk(&out);
    if (command == 0) {
        edge_write_text(&out, "hash"), edge_write_bytes(&out, file.bytes + file.hash_at, random_below(4) ? 32 : 0);
        edge_write_text(&out, "confirm"), edge_write_value(&out, &(edge_value){.type = EDGE_BOOL, .is.flag = !random_below(3)});
    }
    edge_write_end(&out);
    if (!random_below(file_offset < file.size ? 20 : 2)) choose_file();
    size_t length = (size_t)(out.at - message) - 8;
    uint8_t operation = (uint8_t)((random_below(8) ? 2 : 0) | random_below(2) * 8);
    memcpy(message, (uint8_t[]){operation, 0, (uint8_t)(length >> 8), (uint8_t)length, 0, group, 0, command}, 8);
    return length + 8;
}

static void boot(void) {
    desk_boot();
    trials += desk_next_boot == EDGE_BOOT_REVERT;
    edge_begin(&board);
    edge_watch_interrupts(&interrupts);
    edge_allow_updates(&desk_slots);
    session = 0;
}

static void send_and_check(const uint8_t *message, size_t size) {
    size_t capacity = random_below(4) ? EDGE_MESSAGE_BYTES : random_below(200);
    uint8_t *request = malloc(size + !size), *response = malloc(capacity + !capacity); /* exact sizes expose overruns */
    memcpy(request, message, size);
    size_t response_size = edge_answer(request, size, response, capacity);
    edge_in body = {response + 8, response + response_size};
    if (response_size && (response_size > capacity || response_size < 10 || !skip(&body, DEPTH_MAX) || body.at != body.end)) {
        fputs("an answer that is no message:", stderr);
        for (size_t i = 0; i < size; i++) fprintf(stderr, " %02x", message[i]);
        exit(1);
    }
    edge_in value, map = {response + 8, response + response_size};
    responses += response_size != 0;
    if (response_size && edge_find(map, "session", &value)) edge_read_number(value, &session);
    changes += response_size && response[0] % 8 == 3 && response[5] == EDGE_GROUP && !edge_find(map, "rc", &value);
    uint32_t previous_offset = file_offset;
    if (response_size && response[5] == 1 && edge_find_number(map, "off", &file_offset))
        uploads += previous_offset < file.size && file_offset == file.size;
    free(request);
    free(response);
}

static uint8_t line[2 * EDGE_MESSAGE_BYTES];
static size_t line_size;
static void add_to_line(uint8_t byte) { line[line_size++] = byte; }

int main(int argc, char **argv) {
    if (argc != 3) return fputs("usage: damage COUNT SEED\n", stderr), 2;
    uint32_t remaining = (uint32_t)strtoul(argv[1], NULL, 10), from_lines = 0;
    random_state = strtoul(argv[2], NULL, 10);
    static edge_serial serial;
    choose_file();
    desk_install(&file);
    boot();
    for (; remaining; remaining--) {
        if (!random_below(300)) {
            boot();
            if (!random_below(4)) edge_require_key(key);
            if (!random_below(4)) desk_bytes_until_cut = (int)random_below(20000);
        }
        uint8_t message[EDGE_MESSAGE_BYTES];
        bool is_image = !random_below(3);
        size_t size = (is_image ? random_image_message : random_message)(message, sizeof message);
        desk_now_us += random_below(1000000);
        desk_controls_succeed = random_below(9);
        if (!random_below(8)) { /* send over a serial port and also corrupt its lines */
            line_size = 0;
            edge_serial_send(message, random_below(2) ? corrupt(message, size) : size, add_to_line);
            if (random_below(2)) line_size = corrupt(line, line_size);
            for (size_t i = 0; i < line_size; i++) {
                size_t message_size = edge_serial_take(&serial, line[i]);
                if (message_size) from_lines++, send_and_check(serial.message + 2, message_size);
            }
        } else {
            send_and_check(message, is_image && random_below(4) ? size : corrupt(message, size));
        }
        if (!random_below(4)) edge_tick();
        if (!random_below(9))
            edge_log("a line that is longer than an entry can be, so that only its start is shown", -5), edge_watchdog_fed();
        if (!random_below(4)) edge_job_begins(0), edge_job_ends(0), edge_interrupt_begins(1), edge_interrupt_ends(1);
    }
    printf("%u answers, %u changes, %u messages from lines, %u uploads, %u trials\n", responses, changes, from_lines, uploads, trials);
    return 0;
}
