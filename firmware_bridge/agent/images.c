/* SMP's image commands, for firmware that calls edge_allow_updates (see "Application/software image management group" in
 * Zephyr's manual, and "Image format" in MCUboot's).
 *
 * Two rules keep the old image safe wherever an update is cut off. Slot 1 is not changed while the bootloader would revert
 * to it. And an image's header is written last, so neither a client nor the bootloader sees an incomplete image. */
#include "hmac.h"
#include "inside.h"

#include <string.h>

enum { STATE = 0, UPLOAD = 1, ERASE = 5, SLOT_INFO = 6 };
enum { /* error codes of the image group */
    NO_IMAGE = 3, NO_FREE_SLOT = 9, READ_FAILED = 11, WRITE_FAILED = 12, ERASE_FAILED = 13, INVALID_SLOT = 14,
    NO_OFFSET = 20, NO_LENGTH = 21, SHORT_HEADER = 22, WRONG_MAGIC = 23, INVALID_HASH = 24, NOT_NEWER = 27,
    ALREADY_PENDING = 28, TOO_LARGE = 30, OVERRUN = 31, TEST_OF_RUNNING_IMAGE = 33
};
enum { /* offsets in an image's header */
    HEADER_SIZE_AT = 8, PROTECTED_SIZE_AT = 10, PROGRAM_SIZE_AT = 12, FLAGS_AT = 16, MAJOR_AT = 20, MINOR_AT = 21,
    REVISION_AT = 22, BUILD_AT = 24, PADDING_AT = 28, IMAGE_HEADER_BYTES = 32
};
enum { NOT_BOOTABLE = 0x10, TLV_MAGIC = 0x6907, TLV_HEAD_BYTES = 4, TLV_SHA256 = 0x10, TLV_SHA512 = 0x12 };
enum { BLOCK_BYTES = EDGE_FLASH_BLOCK_BYTES, SHA256_BYTES = 32, HASH_BYTES_MAX = 64, SMP_VERSION_BITS = 0x18 };
#define IMAGE_MAGIC 0x96F3B83DU

_Static_assert(EDGE_FLASH_BLOCK_BYTES >= IMAGE_HEADER_BYTES, "a block must hold an image's header");

typedef struct {
    uint8_t header[IMAGE_HEADER_BYTES];
    uint8_t hash[HASH_BYTES_MAX];
    uint8_t hash_size; /* 0: the slot holds no image */
} image;

static struct {
    _Alignas(8) uint8_t first_block[BLOCK_BYTES];
    _Alignas(8) uint8_t block[BLOCK_BYTES];
    edge_sha256 received;
    uint8_t sha[SHA256_BYTES]; /* the client's hash of the file, by which it resumes */
    uint32_t size, offset;     /* equal unless an upload is in progress */
    bool has_sha;
} upload;

static uint16_t read_16(const uint8_t *bytes) { return (uint16_t)(bytes[0] | bytes[1] << 8); }
static uint32_t read_32(const uint8_t *bytes) { return read_16(bytes) | (uint32_t)read_16(bytes + 2) << 16; }
static uint32_t slot_capacity(void) { return edge_agent.slots->image_bytes_max / BLOCK_BYTES * BLOCK_BYTES; }

static bool is_flag_set(edge_in body, const char *key) {
    edge_in in;
    edge_value value;
    return edge_find(body, key, &in) && edge_read_value(in, &value) && value.type == EDGE_BOOL && value.is.flag;
}

/* Images */

/* The padding is the header's last word, so it also shows that a power cut did not interrupt the header's write. */
static bool is_header(const uint8_t *header) { return read_32(header) == IMAGE_MAGIC && !read_32(header + PADDING_AT); }

/* Find the hash of the image with `found->header`, which must end within `size` bytes. Return false if a read fails. */
static bool read_hash(uint8_t slot, uint32_t size, image *found) {
    const uint8_t *header = found->header;
    uint8_t head[TLV_HEAD_BYTES];
    uint64_t start = (uint64_t)read_32(header + PROGRAM_SIZE_AT) + read_16(header + HEADER_SIZE_AT) + read_16(header + PROTECTED_SIZE_AT);
    found->hash_size = 0;
    if (!is_header(header) || start + sizeof head > size) return true;
    if (!edge_agent.slots->read(slot, (uint32_t)start, head, sizeof head)) return false;
    uint32_t area_size = read_16(head + 2);
    if (read_16(head) != TLV_MAGIC || start + area_size > size) return true;
    for (uint32_t at = sizeof head; at + sizeof head <= area_size; at += read_16(head + 2)) {
        if (!edge_agent.slots->read(slot, (uint32_t)start + at, head, sizeof head)) return false;
        at += sizeof head;
        uint16_t type = read_16(head), length = read_16(head + 2);
        if (type < TLV_SHA256 || type > TLV_SHA512) continue;
        if (length < SHA256_BYTES || length > HASH_BYTES_MAX || at + length > area_size) return true;
        found->hash_size = (uint8_t)length;
        return edge_agent.slots->read(slot, (uint32_t)start + at, found->hash, length);
    }
    return true;
}

/* Read both slots. Flash memory with error correction can be unreadable after a power cut, so slot 1 then counts as empty,
 * unless the bootloader would start it. */
static bool read_images(int next_boot, image images[2]) {
    for (uint8_t slot = 0; slot < 2; slot++) {
        image *found = &images[slot];
        if (edge_agent.slots->read(slot, 0, found->header, sizeof found->header) && read_hash(slot, slot_capacity(), found)) continue;
        if (slot == 0 || next_boot != EDGE_BOOT_SAME) return false;
        found->hash_size = 0;
    }
    return true;
}

static uint32_t version_order(const uint8_t *header) { /* as in MCUboot, the build number does not count */
    return (uint32_t)header[MAJOR_AT] << 24 | (uint32_t)header[MINOR_AT] << 16 | read_16(header + REVISION_AT);
}

static void write_version(edge_out *out, const uint8_t *header) {
    const uint32_t parts[] = {header[MAJOR_AT], header[MINOR_AT], read_16(header + REVISION_AT), read_32(header + BUILD_AT)};
    char text[sizeof "255.255.65535.4294967295"], *first = text + sizeof text - 1;
    *first = 0;
    for (int i = parts[3] ? 3 : 2; i >= 0; i--) {
        uint32_t remaining = parts[i];
        do *--first = (char)('0' + remaining % 10);
        while (remaining /= 10);
        if (i) *--first = '.';
    }
    edge_write_text_field(out, "version", first);
}

static uint8_t list_images(edge_out *out) {
    image images[2];
    int next_boot = edge_agent.slots->next_boot();
    if (!read_images(next_boot, images)) return READ_FAILED;
    edge_begin_list_field(out, "images");
    for (uint8_t slot = 0; slot < 2; slot++) {
        if (!images[slot].hash_size) continue;
        edge_write_map(out);
        edge_write_field(out, "slot", slot);
        write_version(out, images[slot].header);
        edge_write_text(out, "hash");
        edge_write_bytes(out, images[slot].hash, images[slot].hash_size);
        edge_write_flag_field(out, "bootable", !(images[slot].header[FLAGS_AT] & NOT_BOOTABLE));
        edge_write_flag_field(out, "active", slot == 0);
        edge_write_flag_field(out, "confirmed", slot == (next_boot == EDGE_BOOT_REVERT ? 1 : 0));
        edge_write_flag_field(out, "pending", slot == 1 && (next_boot == EDGE_BOOT_TEST || next_boot == EDGE_BOOT_PERMANENT));
        edge_write_flag_field(out, "permanent", slot == 1 && next_boot == EDGE_BOOT_PERMANENT);
        edge_write_end(out);
    }
    edge_write_end(out);
    return OK;
}

static bool has_hash(const image *listed, const char *hash, size_t size) {
    return size == listed->hash_size && !memcmp(listed->hash, hash, size);
}

/* Confirm the running image, or mark the other one. A repeated request succeeds, and writes nothing. */
static uint8_t set_state(int next_boot, edge_in body) {
    image images[2];
    edge_in in;
    const char *hash = NULL;
    size_t size = 0;
    bool is_confirmed = is_flag_set(body, "confirm");
    if (edge_find(body, "hash", &in) && !edge_read_text(in, &hash, &size)) return INVALID_HASH;
    if (!read_images(next_boot, images)) return READ_FAILED;
    if (!size || has_hash(&images[0], hash, size)) {
        if (!is_confirmed) return size ? TEST_OF_RUNNING_IMAGE : INVALID_HASH;
        return next_boot != EDGE_BOOT_REVERT || edge_agent.slots->confirm() ? OK : WRITE_FAILED;
    }
    if (!has_hash(&images[1], hash, size)) return NO_IMAGE;
    if (next_boot == (is_confirmed ? EDGE_BOOT_PERMANENT : EDGE_BOOT_TEST)) return OK;
    if (next_boot != EDGE_BOOT_SAME) return ALREADY_PENDING;
    return edge_agent.slots->mark(is_confirmed) ? OK : WRITE_FAILED;
}

/* Uploads */

static void forget_upload(void) { memset(&upload, 0, sizeof upload); }

static uint8_t erase_slot(int next_boot) {
    if (next_boot == EDGE_BOOT_REVERT) return NO_FREE_SLOT;
    forget_upload();
    return edge_agent.slots->erase() ? OK : ERASE_FAILED;
}

/* Handle a first chunk. Slot 1 is erased only if the upload can be accepted, and is not the one in progress. */
static uint8_t begin_upload(int next_boot, edge_in body, const uint8_t *data, size_t data_size) {
    image images[2];
    uint32_t size, number = 0;
    const char *sha;
    size_t sha_size;
    bool has_sha = edge_find_text(body, "sha", &sha, &sha_size) && sha_size == SHA256_BYTES;
    if (!edge_find_optional_number(body, "image", &number) || number) return INVALID_SLOT;
    if (!edge_find_number(body, "len", &size)) return NO_LENGTH;
    if (has_sha && upload.has_sha && size == upload.size && !memcmp(sha, upload.sha, SHA256_BYTES)) return OK;
    if (size > slot_capacity()) return TOO_LARGE;
    if (data_size > size) return OVERRUN;
    if (data_size < IMAGE_HEADER_BYTES) return SHORT_HEADER;
    if (!is_header(data)) return WRONG_MAGIC;
    if (!read_images(next_boot, images)) return READ_FAILED;
    if (is_flag_set(body, "upgrade") && images[0].hash_size && version_order(data) <= version_order(images[0].header)) return NOT_NEWER;
    if (images[1].hash_size && (next_boot == EDGE_BOOT_TEST || next_boot == EDGE_BOOT_PERMANENT)) return ALREADY_PENDING;
    uint8_t error = erase_slot(next_boot);
    if (error) return error;
    upload.size = size;
    upload.has_sha = has_sha;
    if (has_sha) memcpy(upload.sha, sha, SHA256_BYTES);
    edge_sha256_init(&upload.received);
    return OK;
}

static bool write_and_verify(uint32_t offset, const uint8_t *block) {
    uint8_t stored[BLOCK_BYTES];
    return edge_agent.slots->write(offset, block, BLOCK_BYTES) && edge_agent.slots->read(1, offset, stored, BLOCK_BYTES)
           && !memcmp(stored, block, BLOCK_BYTES);
}

/* Write the header, if what was received is the client's file and a complete image. */
static uint8_t finish_upload(void) {
    image received;
    uint8_t digest[SHA256_BYTES];
    edge_sha256_final(&upload.received, digest);
    memcpy(received.header, upload.first_block, sizeof received.header);
    if (upload.has_sha && memcmp(digest, upload.sha, sizeof digest)) return INVALID_HASH;
    if (!read_hash(1, upload.size, &received)) return READ_FAILED;
    if (!received.hash_size) return NO_IMAGE;
    if (edge_agent.slots->next_boot() != EDGE_BOOT_SAME) return TOO_LARGE; /* a padded file has overwritten the trailer */
    return write_and_verify(0, upload.first_block) ? OK : WRITE_FAILED;
}

static uint8_t append(const uint8_t *data, size_t size) {
    if (size > upload.size - upload.offset) return OVERRUN;
    edge_sha256_update(&upload.received, data, size);
    while (size--) {
        uint32_t position = upload.offset % BLOCK_BYTES, block_offset = upload.offset - position;
        uint8_t *block = block_offset ? upload.block : upload.first_block;
        if (!position) memset(block, 0xFF, BLOCK_BYTES);
        block[position] = *data++;
        upload.offset++;
        bool is_complete = position == BLOCK_BYTES - 1 || upload.offset == upload.size;
        if (is_complete && block_offset && !write_and_verify(block_offset, block)) return WRITE_FAILED;
    }
    return upload.offset == upload.size ? finish_upload() : OK;
}

/* A chunk at another offset than the expected one is ignored, and the response tells the client where to continue. */
static uint8_t upload_chunk(int next_boot, edge_in body, edge_out *out) {
    uint32_t offset;
    const char *data;
    size_t size;
    if (!edge_find_number(body, "off", &offset)) return NO_OFFSET;
    if (!edge_find_text(body, "data", &data, &size)) return NO_LENGTH;
    uint8_t error = offset ? OK : begin_upload(next_boot, body, (const uint8_t *)data, size);
    if (error) return error;
    if (offset == upload.offset && offset < upload.size) error = append((const uint8_t *)data, size);
    if (error) return forget_upload(), error;
    edge_write_field(out, "off", upload.offset);
    if (upload.has_sha && upload.offset == upload.size) edge_write_flag_field(out, "match", true);
    return OK;
}

/* Requests */

static void write_slot_sizes(edge_out *out) {
    edge_begin_list_field(out, "images");
    edge_write_map(out);
    edge_write_field(out, "image", 0);
    edge_begin_list_field(out, "slots");
    for (uint8_t slot = 0; slot < 2; slot++) {
        edge_write_map(out);
        edge_write_field(out, "slot", slot);
        edge_write_field(out, "size", slot_capacity());
        edge_write_end(out);
    }
    edge_write_end(out);
    edge_write_end(out);
    edge_write_end(out);
}

static uint16_t describe_bootloader(edge_in body, edge_out *out) {
    const char *query;
    size_t size;
    if (!edge_find_text(body, "query", &query, &size)) edge_write_text_field(out, "bootloader", "MCUboot");
    else if (size == 4 && !memcmp(query, "mode", size)) edge_write_field(out, "mode", edge_agent.slots->mode);
    else return NOT_SUPPORTED;
    return OK;
}

/* Return an error code of the image group. With an error, nothing has been written to `out`. */
static uint8_t execute(uint8_t command, bool is_write, edge_in body, edge_out *out) {
    uint32_t slot = 1;
    int next_boot = edge_agent.slots->next_boot();
    if (next_boot < EDGE_BOOT_SAME || next_boot > EDGE_BOOT_REVERT) return READ_FAILED;
    if (command == UPLOAD) return upload_chunk(next_boot, body, out);
    if (command == ERASE) return edge_find_optional_number(body, "slot", &slot) && slot == 1 ? erase_slot(next_boot) : INVALID_SLOT;
    uint8_t error = is_write ? set_state(next_boot, body) : OK;
    return error ? error : list_images(out);
}

/* Version 1 of SMP has no error codes of groups. */
static uint16_t general_code(uint8_t error) {
    if (error >= READ_FAILED && error <= ERASE_FAILED) return FAILED;
    return error == NO_FREE_SLOT || error == NOT_NEWER || error == ALREADY_PENDING ? BAD_STATE : INVALID;
}

static uint16_t handle_update(const uint8_t *header, edge_in body, edge_out *out) {
    bool is_write = (header[0] & 7) == WRITE;
    uint8_t command = header[7];
    if (header[5] == SYSTEM_GROUP) return is_write ? NOT_SUPPORTED : describe_bootloader(body, out);
    if (command == SLOT_INFO && !is_write) return write_slot_sizes(out), OK;
    if (command != STATE && !(is_write && (command == UPLOAD || command == ERASE))) return NOT_SUPPORTED;
    if (is_write && !edge_is_service_open()) return DENIED;
    uint8_t error = execute(command, is_write, body, out);
    if (!error) return OK;
    if (!(header[0] & SMP_VERSION_BITS)) return general_code(error);
    edge_write_text(out, "err");
    edge_write_map(out);
    edge_write_field(out, "group", IMAGE_GROUP);
    edge_write_field(out, "rc", error);
    edge_write_end(out);
    return OK;
}

void edge_allow_updates(const edge_slots *slots) {
    forget_upload();
    edge_agent.slots = slots;
    edge_agent.handle_update = handle_update;
}
