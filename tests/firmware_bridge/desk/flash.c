#include "flash.h"
#include "hmac.h"

#include <assert.h>
#include <string.h>

uint8_t desk_flash[2][DESK_SLOT_BYTES];
int desk_next_boot, desk_bytes_until_cut, desk_unreadable_slot;
uint32_t desk_erasures;
bool desk_loses_writes;
static bool is_written[DESK_SLOT_BYTES / EDGE_FLASH_BLOCK_BYTES];

static bool has_power_for_a_byte(void) { return desk_bytes_until_cut == DESK_NEVER || (desk_bytes_until_cut && desk_bytes_until_cut--); }

static bool read_slot(uint8_t slot, uint32_t offset, void *data, size_t size) {
    assert(slot < 2 && offset + size <= DESK_SLOT_BYTES);
    memcpy(data, desk_flash[slot] + offset, size);
    return slot != desk_unreadable_slot;
}

static bool erase(void) {
    assert(desk_next_boot != EDGE_BOOT_REVERT);
    desk_erasures++;
    for (size_t i = 0; i < DESK_SLOT_BYTES; i++) {
        if (!has_power_for_a_byte()) return false;
        desk_flash[1][i] = 0xFF;
    }
    memset(is_written, false, sizeof is_written);
    desk_next_boot = EDGE_BOOT_SAME;
    return true;
}

static bool write_block(uint32_t offset, const void *data, size_t size) {
    assert(desk_next_boot != EDGE_BOOT_REVERT && (uintptr_t)data % 8 == 0);
    assert(size == EDGE_FLASH_BLOCK_BYTES && offset % size == 0 && offset < DESK_SLOT_BYTES && !is_written[offset / size]);
    is_written[offset / size] = true;
    for (size_t i = 0; i < size && !desk_loses_writes; i++) {
        if (!has_power_for_a_byte()) return false;
        desk_flash[1][offset + i] &= ((const uint8_t *)data)[i];
    }
    return true;
}

static int next_boot(void) { return desk_next_boot; }

static bool mark(bool is_permanent) {
    assert(desk_next_boot == EDGE_BOOT_SAME);
    if (!has_power_for_a_byte()) return false;
    desk_next_boot = is_permanent ? EDGE_BOOT_PERMANENT : EDGE_BOOT_TEST;
    return true;
}

static bool confirm(void) {
    assert(desk_next_boot == EDGE_BOOT_REVERT);
    if (!has_power_for_a_byte()) return false;
    desk_next_boot = EDGE_BOOT_SAME;
    return true;
}

const edge_slots desk_slots = {EDGE_SWAP_USING_MOVE, DESK_SLOT_BYTES, read_slot, erase, write_block, next_boot, mark, confirm};

static void hash_bytes(const uint8_t *bytes, size_t size, uint8_t *digest) {
    edge_sha256 hash;
    edge_sha256_init(&hash);
    edge_sha256_update(&hash, bytes, size);
    edge_sha256_final(&hash, digest);
}

void desk_hash_file(desk_file *file) { hash_bytes(file->bytes, file->size, file->sha); }

desk_file desk_image(uint8_t major, uint32_t program_size) {
    enum { HEADER = 32, AREA = 4 + 8 + 36 + 68 }; /* the area has a key's id, the hash and a signature */
    desk_file file = {
        .bytes = {0x3D, 0xB8, 0xF3, 0x96, [8] = HEADER, [12] = (uint8_t)program_size, (uint8_t)(program_size >> 8), [20] = major, 2,
                  0x2C, 0x01, 0x70, 0x11, 0x01},
        .size = HEADER + program_size + AREA, .hash_at = HEADER + program_size + 16};
    for (uint32_t i = HEADER; i < file.size; i++) file.bytes[i] = (uint8_t)(i * major % 251);
    memcpy(file.bytes + file.hash_at - 16, (uint8_t[]){0x07, 0x69, AREA, 0, 0x01, 0, 4, 0, 1, 2, 3, 4, 0x10, 0, 32, 0}, 16);
    hash_bytes(file.bytes, HEADER + program_size, file.bytes + file.hash_at);
    memcpy(file.bytes + file.hash_at + 32, (uint8_t[]){0x24, 0, 64, 0}, 4);
    desk_hash_file(&file);
    return file;
}

void desk_install(const desk_file *file) {
    memset(desk_flash, 0xFF, sizeof desk_flash);
    memcpy(desk_flash[0], file->bytes, file->size);
    desk_next_boot = EDGE_BOOT_SAME;
    desk_boot();
}

void desk_boot(void) {
    desk_bytes_until_cut = desk_unreadable_slot = DESK_NEVER;
    memset(is_written, true, sizeof is_written); /* the agent cannot know what is erased */
    bool is_swapped = desk_next_boot != EDGE_BOOT_SAME && desk_flash[1][0] == 0x3D;
    for (size_t i = 0; is_swapped && i < DESK_SLOT_BYTES; i++) {
        uint8_t byte = desk_flash[0][i];
        desk_flash[0][i] = desk_flash[1][i];
        desk_flash[1][i] = byte;
    }
    desk_next_boot = is_swapped && desk_next_boot == EDGE_BOOT_TEST ? EDGE_BOOT_REVERT : EDGE_BOOT_SAME;
}
