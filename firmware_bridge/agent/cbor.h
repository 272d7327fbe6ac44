/* In-place CBOR (RFC 8949) encoding and decoding, without copying or allocation. */
#ifndef EDGE_CBOR_H
#define EDGE_CBOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Input cursor. If `at` is NULL, which marks an error, every read fails. */
typedef struct {
    const uint8_t *at;
    const uint8_t *end;
} edge_in;

/* Output cursor. After an overflow, `is_full` stays true and nothing more is written. */
typedef struct {
    uint8_t *at;
    uint8_t *end;
    bool is_full;
} edge_out;

typedef enum { EDGE_INT, EDGE_BOOL, EDGE_FLOAT } edge_type;

/* The value of a point. */
typedef struct {
    edge_type type;
    union {
        int32_t whole;
        bool flag;
        float real;
    } is;
} edge_value;

/* Find the value of `key` in the map that starts at `map`. Return false if the key is missing or the map is malformed. */
bool edge_find(edge_in map, const char *key, edge_in *value);
bool edge_read_number(edge_in in, uint32_t *found);
bool edge_find_number(edge_in map, const char *key, uint32_t *found);
bool edge_find_optional_number(edge_in map, const char *key, uint32_t *found); /* a missing key leaves `found` as it is */
bool edge_read_text(edge_in in, const char **text, size_t *size); /* also accepts byte strings */
bool edge_find_text(edge_in map, const char *key, const char **text, size_t *size);
bool edge_read_value(edge_in in, edge_value *found);

void edge_write_map(edge_out *out);   /* close a map or list with edge_write_end */
void edge_write_list(edge_out *out);
void edge_write_end(edge_out *out);
void edge_write_number(edge_out *out, int64_t number);
void edge_write_whole(edge_out *out, uint32_t number);
void edge_write_text(edge_out *out, const char *text);
void edge_write_text_of(edge_out *out, const char *text, size_t size);
void edge_write_bytes(edge_out *out, const uint8_t *bytes, size_t size);
void edge_write_value(edge_out *out, const edge_value *value);
void edge_write_nothing(edge_out *out);

#ifdef __cplusplus
}
#endif

#endif
