#include "hmac.h"

#include <string.h>

static const uint32_t ROUND[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

static uint32_t rotate_right(uint32_t word, int bits) { return word >> bits | word << (32 - bits); }

static void digest_block(edge_sha256 *hash) {
    uint32_t words[16], work[8];
    for (int i = 0; i < 16; i++) {
        const uint8_t *bytes = hash->block + 4 * i;
        words[i] = (uint32_t)bytes[0] << 24 | (uint32_t)bytes[1] << 16 | (uint32_t)bytes[2] << 8 | bytes[3];
    }
    memcpy(work, hash->state, sizeof work);
    for (int round = 0; round < 64; round++) {
        uint32_t *word = &words[round & 15];
        if (round >= 16) {
            uint32_t w15 = words[(round + 1) & 15], w2 = words[(round + 14) & 15];
            *word += (rotate_right(w15, 7) ^ rotate_right(w15, 18) ^ w15 >> 3) + words[(round + 9) & 15]
                     + (rotate_right(w2, 17) ^ rotate_right(w2, 19) ^ w2 >> 10);
        }
        uint32_t t1 = work[7] + (rotate_right(work[4], 6) ^ rotate_right(work[4], 11) ^ rotate_right(work[4], 25))
                       + ((work[4] & work[5]) ^ (~work[4] & work[6])) + ROUND[round] + *word;
        uint32_t t2 = (rotate_right(work[0], 2) ^ rotate_right(work[0], 13) ^ rotate_right(work[0], 22))
                       + ((work[0] & work[1]) ^ (work[0] & work[2]) ^ (work[1] & work[2]));
        memmove(work + 1, work, 7 * sizeof *work);
        work[4] += t1;
        work[0] = t1 + t2;
    }
    for (int i = 0; i < 8; i++) hash->state[i] += work[i];
}

void edge_sha256_init(edge_sha256 *hash) {
    static const uint32_t INITIAL_STATE[8] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                                      0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
    memcpy(hash->state, INITIAL_STATE, sizeof INITIAL_STATE);
    hash->size = 0;
}

void edge_sha256_update(edge_sha256 *hash, const void *data, size_t size) {
    const uint8_t *next = data;
    while (size--) {
        hash->block[hash->size++ % 64] = *next++;
        if (hash->size % 64 == 0) digest_block(hash);
    }
}

void edge_sha256_final(edge_sha256 *hash, uint8_t digest[32]) {
    uint64_t bits = (uint64_t)hash->size * 8;
    edge_sha256_update(hash, "\x80", 1);
    while (hash->size % 64 != 56) edge_sha256_update(hash, "", 1);
    for (int i = 7; i >= 0; i--) {
        uint8_t octet = (uint8_t)(bits >> 8 * i);
        edge_sha256_update(hash, &octet, 1);
    }
    for (int i = 0; i < 32; i++) digest[i] = (uint8_t)(hash->state[i / 4] >> (24 - i % 4 * 8));
}

static void init_with_key(edge_sha256 *hash, const uint8_t *key, uint8_t pad) {
    edge_sha256_init(hash);
    for (int i = 0; i < 64; i++) {
        uint8_t octet = (uint8_t)((i < 32 ? key[i] : 0) ^ pad);
        edge_sha256_update(hash, &octet, 1);
    }
}

void edge_hmac(const uint8_t key[32], const void *first, size_t first_size, const void *second,
               size_t second_size, uint8_t mac[EDGE_MAC_BYTES]) {
    edge_sha256 hash;
    init_with_key(&hash, key, 0x36);
    edge_sha256_update(&hash, first, first_size);
    edge_sha256_update(&hash, second, second_size);
    edge_sha256_final(&hash, mac);
    init_with_key(&hash, key, 0x5c);
    edge_sha256_update(&hash, mac, EDGE_MAC_BYTES);
    edge_sha256_final(&hash, mac);
}

bool edge_is_equal(const uint8_t *a, const uint8_t *b, size_t size) {
    uint8_t difference = 0;
    while (size--) difference |= *a++ ^ *b++;
    return difference == 0;
}
