/* The functions that firmware supplies for updates. On a real board, they call the flash driver and MCUboot. */
#define _DEFAULT_SOURCE
#include "slots.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

const char *const SLOT_FILES[2] = {"slot0", "slot1"};

static bool read_slot(uint8_t slot, uint32_t offset, void *data, size_t size) {
    int file = open(SLOT_FILES[slot], O_RDONLY | O_CREAT, 0644);
    if (file < 0) return false;
    memset(data, 0, size); /* what lies beyond the end of the file is erased */
    bool is_read = pread(file, data, size, offset) >= 0;
    return !close(file) && is_read;
}

static bool write_slot(uint8_t slot, uint32_t offset, const void *data, size_t size) {
    int file = open(SLOT_FILES[slot], O_WRONLY | O_CREAT, 0644);
    if (file < 0) return false;
    bool is_written = pwrite(file, data, size, offset) == (ssize_t)size;
    return !close(file) && is_written;
}

bool read_trailer(uint8_t slot, trailer *found) {
    uint8_t byte;
    if (!read_slot(slot, IMAGE_BYTES_MAX, &byte, 1)) return false;
    *found = (trailer)byte;
    return true;
}

bool write_trailer(uint8_t slot, trailer value) { return write_slot(slot, IMAGE_BYTES_MAX, &(uint8_t){(uint8_t)value}, 1); }

static int next_boot(void) {
    trailer running, other;
    if (!read_trailer(0, &running) || !read_trailer(1, &other)) return -1;
    if (running == ON_TRIAL) return EDGE_BOOT_REVERT;
    return other == MARKED_FOR_TEST ? EDGE_BOOT_TEST : other == MARKED_PERMANENT ? EDGE_BOOT_PERMANENT : EDGE_BOOT_SAME;
}

static bool erase(void) { return !truncate(SLOT_FILES[1], 0); }
static bool write_block(uint32_t offset, const void *data, size_t size) { return write_slot(1, offset, data, size); }
static bool mark(bool is_permanent) { return write_trailer(1, is_permanent ? MARKED_PERMANENT : MARKED_FOR_TEST); }
static bool confirm(void) { return write_trailer(0, UNMARKED); }

const edge_slots slots = {
    .mode = EDGE_SWAP_USING_MOVE, .image_bytes_max = IMAGE_BYTES_MAX, .read = read_slot, .erase = erase, .write = write_block,
    .next_boot = next_boot, .mark = mark, .confirm = confirm};
