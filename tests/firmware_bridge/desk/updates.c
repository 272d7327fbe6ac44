/* `updates NAME` runs one test of the image commands. A failure prints the line number and exits. */
#include "images.c"
#include "flash.h"
#include "port.h"

#include <stdio.h>
#include <stdlib.h>

#define IS(what) ((what) ? (void)0 : (fprintf(stderr, "line %d: not so: %s\n", __LINE__, #what), exit(1)))

enum { GENERAL = 100 }; /* added to a result code that is not the image group's */

static const edge_board board = {.name = "desk", .trial_ms = 60000};
static desk_file old, new;
static uint8_t request[EDGE_MESSAGE_BYTES], response[EDGE_MESSAGE_BYTES], version_bits = 8;
static edge_in response_body;
static bool is_upgrade_only;

static void boot(void) {
    desk_boot();
    edge_begin(&board);
    edge_allow_updates(&desk_slots);
}

static edge_out begin_body(void) {
    edge_out out = {request + HEADER_BYTES, request + sizeof request, false};
    edge_write_map(&out);
    return out;
}

static uint32_t send_request(uint8_t operation, uint8_t command, edge_out out) {
    edge_in error;
    uint32_t code = OK;
    edge_write_end(&out);
    size_t length = (size_t)(out.at - request) - HEADER_BYTES;
    memcpy(request, (uint8_t[]){operation | version_bits, 0, (uint8_t)(length >> 8), (uint8_t)length, 0, IMAGE_GROUP, 1, command}, 8);
    response_body = (edge_in){response + HEADER_BYTES, response + edge_answer(request, HEADER_BYTES + length, response, sizeof response)};
    if (edge_find_number(response_body, "rc", &code)) return GENERAL + code;
    if (edge_find(response_body, "err", &error)) IS(edge_find_number(error, "rc", &code));
    return code;
}

static uint32_t next_offset(void) {
    uint32_t offset;
    IS(edge_find_number(response_body, "off", &offset));
    return offset;
}

static uint32_t send_chunk(const desk_file *file, uint32_t offset, uint32_t size) {
    edge_out out = begin_body();
    edge_write_field(&out, "off", offset);
    if (!offset) {
        edge_write_field(&out, "len", file->size);
        edge_write_flag_field(&out, "upgrade", is_upgrade_only);
        edge_write_text(&out, "sha"), edge_write_bytes(&out, file->sha, sizeof file->sha);
    }
    edge_write_text(&out, "data"), edge_write_bytes(&out, file->bytes + offset, size);
    return send_request(WRITE, UPLOAD, out);
}

static uint32_t send_file(const desk_file *file, uint32_t chunk_size) {
    for (uint32_t offset = 0; offset < file->size; offset = next_offset()) {
        uint32_t error = send_chunk(file, offset, file->size - offset < chunk_size ? file->size - offset : chunk_size);
        if (error) return error;
    }
    return OK;
}

static uint32_t send_state(const desk_file *file, bool is_confirmed) {
    edge_out out = begin_body();
    if (file != NULL) edge_write_text(&out, "hash"), edge_write_bytes(&out, file->bytes + file->hash_at, 32);
    edge_write_flag_field(&out, "confirm", is_confirmed);
    return send_request(WRITE, STATE, out);
}

static uint32_t send_erase(uint32_t slot) {
    edge_out out = begin_body();
    edge_write_field(&out, "slot", slot);
    return send_request(WRITE, ERASE, out);
}

static bool response_has(const void *bytes, size_t size) {
    for (const uint8_t *at = response_body.at; at + size <= response_body.end; at++) {
        if (!memcmp(at, bytes, size)) return true;
    }
    return false;
}

static bool is_slot_1_listed(void) {
    IS(send_request(READ, STATE, begin_body()) == OK);
    return response_has("slot\x01", 5);
}

static bool holds(uint8_t slot, const desk_file *file) { return !memcmp(desk_flash[slot], file->bytes, file->size); }

/* Return whether all steps succeeded. */
static bool update(void) {
    if (send_file(&new, 100) || send_state(&new, false)) return false;
    int bytes_until_cut = desk_bytes_until_cut;
    boot();
    desk_bytes_until_cut = bytes_until_cut;
    IS(holds(0, &new));
    return send_state(NULL, true) == OK;
}

static void power_cut_at_any_byte_leaves_the_old_image_running(void) {
    desk_file earlier = desk_image(7, 200);
    int cut = 0;
    for (;; cut++) {
        desk_install(&old);
        memcpy(desk_flash[1], earlier.bytes, earlier.size);
        boot();
        desk_bytes_until_cut = cut;
        if (update()) break;
        boot();
        IS(holds(0, &old) && desk_next_boot == EDGE_BOOT_SAME);
        IS(!is_slot_1_listed() || holds(1, &new) || holds(1, &earlier));
        IS(update());
    }
    boot();
    IS(holds(0, &new) && cut > DESK_SLOT_BYTES + (int)new.size);
}

static void any_chunk_size_stores_the_file_and_repeats_do_nothing(void) {
    for (uint32_t size = IMAGE_HEADER_BYTES; size <= 400; size++) {
        boot();
        for (uint32_t offset = 0; offset < new.size; offset += size) {
            uint32_t end = offset + size < new.size ? offset + size : new.size;
            IS(send_chunk(&new, offset, end - offset) == OK && send_chunk(&new, offset, end - offset) == OK && next_offset() == end);
            IS(response_has("match\xF5", 6) == (end == new.size) && is_slot_1_listed() == (end == new.size));
        }
        IS(holds(1, &new) && response_has("\x6D" "2.2.300.70000", 14) && response_has(new.bytes + new.hash_at, 32));
    }
}

static void upload_resumes_until_the_board_restarts(void) {
    IS(send_chunk(&new, 0, 100) == OK && send_chunk(&new, 100, 100) == OK);
    IS(send_chunk(&new, 0, 100) == OK && next_offset() == 200 && desk_erasures == 1);
    IS(send_chunk(&new, 300, 100) == OK && next_offset() == 200);
    boot();
    IS(send_chunk(&new, 200, 100) == OK && next_offset() == 0);
    IS(send_file(&new, 100) == OK && send_erase(1) == OK && send_file(&new, 100) == OK && holds(1, &new));
}

static void mixed_truncated_and_badly_stored_files_are_not_listed(void) {
    desk_file other = desk_image(3, 300), truncated = new;
    IS(send_chunk(&new, 0, 100) == OK && send_chunk(&other, 100, 100) == OK);
    IS(send_file(&new, 100) == INVALID_HASH && !is_slot_1_listed());
    truncated.size--;
    desk_hash_file(&truncated);
    IS(send_file(&truncated, 100) == NO_IMAGE && !is_slot_1_listed());
    IS(send_chunk(&new, 0, 100) == OK);
    desk_next_boot = EDGE_BOOT_PERMANENT; /* as if the file included a trailer */
    IS(send_file(&new, 100) == TOO_LARGE && !is_slot_1_listed());
    desk_loses_writes = true;
    IS(send_file(&new, 100) == WRITE_FAILED && !is_slot_1_listed());
}

static void rejected_upload_erases_nothing(void) {
    desk_file large = new, foreign = new;
    large.size = DESK_SLOT_BYTES + 1;
    foreign.bytes[0] = 0x7F;
    IS(send_chunk(&large, 0, 100) == TOO_LARGE && send_chunk(&foreign, 0, 100) == WRONG_MAGIC && send_chunk(&new, 0, 31) == SHORT_HEADER);
    is_upgrade_only = true;
    IS(send_chunk(&old, 0, 100) == NOT_NEWER && send_erase(0) == INVALID_SLOT && !desk_erasures);
    IS(send_file(&new, 100) == OK && send_state(&new, false) == OK);
    is_upgrade_only = false;
    IS(send_chunk(&old, 0, 100) == ALREADY_PENDING && holds(1, &new));
    IS(send_erase(1) == OK && desk_next_boot == EDGE_BOOT_SAME);
}

static void old_image_cannot_be_changed_during_a_trial(void) {
    IS(send_file(&new, 100) == OK && send_state(&new, false) == OK);
    boot();
    IS(send_file(&new, 100) == NO_FREE_SLOT && send_erase(1) == NO_FREE_SLOT);
    IS(send_state(&old, false) == ALREADY_PENDING && send_state(&old, true) == ALREADY_PENDING);
    version_bits = 0;
    IS(send_erase(1) == GENERAL + BAD_STATE && holds(1, &old));
}

static void only_a_listed_image_is_marked_and_repeats_succeed(void) {
    IS(send_state(&new, false) == NO_IMAGE && send_state(&old, false) == TEST_OF_RUNNING_IMAGE && send_state(NULL, false) == INVALID_HASH);
    IS(send_file(&new, 100) == OK && send_state(NULL, true) == OK && desk_next_boot == EDGE_BOOT_SAME);
    IS(send_state(&new, true) == OK && send_state(&new, true) == OK && response_has("permanent\xF5", 10));
    IS(send_state(&new, false) == ALREADY_PENDING && desk_next_boot == EDGE_BOOT_PERMANENT);
}

static void changes_need_an_unlocked_board(void) {
    static const uint8_t key[EDGE_KEY_BYTES];
    IS(send_file(&new, 100) == OK);
    edge_require_key(key);
    IS(send_file(&old, 100) == GENERAL + DENIED && send_state(&new, false) == GENERAL + DENIED && send_erase(1) == GENERAL + DENIED);
    IS(is_slot_1_listed() && holds(1, &new) && desk_next_boot == EDGE_BOOT_SAME);
}

static void unreadable_slot_is_an_error_unless_it_is_unused(void) {
    IS(send_file(&new, 100) == OK);
    desk_unreadable_slot = 1;
    IS(!is_slot_1_listed());
    desk_next_boot = EDGE_BOOT_TEST;
    IS(send_request(READ, STATE, begin_body()) == READ_FAILED);
    desk_next_boot = 0xFF;
    IS(send_erase(1) == READ_FAILED);
}

static void unconfirmed_image_is_reset_although_the_port_knows_no_trial(void) {
    desk_now_us = 61000000;
    edge_tick();
    IS(!desk_is_reset);
    desk_next_boot = EDGE_BOOT_REVERT;
    edge_tick();
    IS(desk_is_reset);
}

static void firmware_without_slots_does_not_support_images(void) {
    edge_begin(&board);
    IS(send_request(READ, STATE, begin_body()) == GENERAL + NOT_SUPPORTED);
}

static const struct {
    const char *name;
    void (*check)(void);
} checks[] = {
#define CHECK(name) {#name, name}
    CHECK(power_cut_at_any_byte_leaves_the_old_image_running),
    CHECK(any_chunk_size_stores_the_file_and_repeats_do_nothing),
    CHECK(upload_resumes_until_the_board_restarts),
    CHECK(mixed_truncated_and_badly_stored_files_are_not_listed),
    CHECK(rejected_upload_erases_nothing),
    CHECK(old_image_cannot_be_changed_during_a_trial),
    CHECK(only_a_listed_image_is_marked_and_repeats_succeed),
    CHECK(changes_need_an_unlocked_board),
    CHECK(unreadable_slot_is_an_error_unless_it_is_unused),
    CHECK(unconfirmed_image_is_reset_although_the_port_knows_no_trial),
    CHECK(firmware_without_slots_does_not_support_images),
};

int main(int argc, char **argv) {
    old = desk_image(1, 250);
    new = desk_image(2, 301);
    desk_install(&old);
    boot();
    for (size_t i = 0; argc == 2 && i < sizeof checks / sizeof *checks; i++) {
        if (!strcmp(checks[i].name, argv[1])) return checks[i].check(), 0;
    }
    return 2;
}
