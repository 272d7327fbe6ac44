/* SHA-256 (FIPS 180-4) and HMAC-SHA256 (RFC 2104). */
#ifndef EDGE_HMAC_H
#define EDGE_HMAC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { EDGE_MAC_BYTES = 32 };

typedef struct {
    uint32_t state[8];
    uint8_t block[64];
    size_t size; /* total bytes hashed */
} edge_sha256;

void edge_sha256_init(edge_sha256 *hash);
void edge_sha256_update(edge_sha256 *hash, const void *data, size_t size);
void edge_sha256_final(edge_sha256 *hash, uint8_t digest[32]);

/* Compute the MAC of `first` followed by `second`. */
void edge_hmac(const uint8_t key[32], const void *first, size_t first_size, const void *second,
               size_t second_size, uint8_t mac[EDGE_MAC_BYTES]);

/* Compare two byte strings in constant time. */
bool edge_is_equal(const uint8_t *a, const uint8_t *b, size_t size);

#ifdef __cplusplus
}
#endif

#endif
