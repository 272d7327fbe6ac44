/* Signed changes, for boards on a network. A board on a serial port needs neither this file nor hmac.c. */
#include "hmac.h"
#include "inside.h"

static const uint8_t *key;

/* The last key of every change request is "mac". The MAC covers the nonce and all bytes of the request that precede the MAC. */
static bool is_signed(const uint8_t *request, size_t size) {
    const char *mac;
    size_t length;
    if (!edge_find_text((edge_in){request + HEADER_BYTES, request + size}, "mac", &mac, &length)) return false;
    if (length != EDGE_MAC_BYTES || (const uint8_t *)mac + length != request + size) return false;
    uint8_t expected[EDGE_MAC_BYTES];
    edge_hmac(key, edge_agent.nonce, sizeof edge_agent.nonce, request, size - EDGE_MAC_BYTES, expected);
    return edge_is_equal(expected, (const uint8_t *)mac, sizeof expected);
}

void edge_require_key(const uint8_t bytes[EDGE_KEY_BYTES]) {
    key = bytes;
    edge_agent.is_signed = is_signed;
}
