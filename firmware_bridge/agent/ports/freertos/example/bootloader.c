/* Takes the place of MCUboot on Linux: it swaps the slots, and runs the program in slot 0 with its own arguments. It checks a
 * new image's SHA-256, but no signature. Each step is atomic, so it can be killed at any time. */
#define _GNU_SOURCE
#include "hmac.h"
#include "slots.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static union {
    uint8_t bytes[IMAGE_BYTES_MAX];
    struct {
        uint32_t magic, address;
        uint16_t header_size, protected_size;
        uint32_t program_size;
    };
} image;

static void require(bool succeeded, const char *subject) {
    if (!succeeded) perror(subject), exit(1);
}

/* Load a slot into `image`, and return whether it is intact. imgtool puts the hash first in the area after the program. */
static bool load(uint8_t slot) {
    enum { HASH_OFFSET = 8 };
    uint8_t digest[32];
    edge_sha256 hash;
    require(slots.read(slot, 0, image.bytes, sizeof image.bytes), SLOT_FILES[slot]);
    uint64_t size = (uint64_t)image.header_size + image.program_size + image.protected_size;
    if (image.magic != 0x96F3B83D || size + HASH_OFFSET + sizeof digest > sizeof image.bytes) return false;
    edge_sha256_init(&hash);
    edge_sha256_update(&hash, image.bytes, size);
    edge_sha256_final(&hash, digest);
    return !memcmp(digest, image.bytes + size + HASH_OFFSET, sizeof digest);
}

static void swap_if_due(void) {
    int next_boot = slots.next_boot();
    require(next_boot > 0, "trailer");
    if (next_boot == EDGE_BOOT_SAME) return;
    if (load(1)) require(!renameat2(AT_FDCWD, SLOT_FILES[0], AT_FDCWD, SLOT_FILES[1], RENAME_EXCHANGE), "swap");
    else require(slots.erase(), "erase");
}

int main(int argc, char **argv) {
    trailer running;
    (void)argc;
    closefrom(3); /* after a reset, the last run's socket is still open */
    swap_if_due();
    require(read_trailer(0, &running), "trailer");
    if (running == MARKED_FOR_TEST) require(write_trailer(0, ON_TRIAL), "trailer");
    if (running == MARKED_PERMANENT) require(write_trailer(0, UNMARKED), "trailer");
    if (!load(0)) return fputs("found no intact image in the file slot0\n", stderr), 1;
    int program = memfd_create("firmware", MFD_CLOEXEC);
    require(write(program, image.bytes + image.header_size, image.program_size) == (ssize_t)image.program_size, "load");
    fexecve(program, argv, environ);
    return perror("start"), 1;
}
