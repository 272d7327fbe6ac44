/* Message framing for a serial port that is shared with the console: lines of base64 (see "SMP transport" in Zephyr's
 * manual). */
#ifndef EDGE_SERIAL_H
#define EDGE_SERIAL_H

#include "agent.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct {
    uint8_t message[EDGE_MESSAGE_BYTES + 4]; /* including length and checksum */
    size_t size;
    uint32_t bits;   /* decoded base64 bits that do not yet form a byte */
    uint8_t pending; /* number of characters that these bits came from */
    uint8_t place;   /* parser state: 0 outside a line, 1 after the first byte of a start marker, 2 inside a line */
    uint8_t mark;
} edge_serial;

/* Process one received byte. If it completes a message, return the message's size, otherwise 0. The message starts at
 * `message + 2`. */
size_t edge_serial_take(edge_serial *serial, uint8_t byte);

/* Send a message as one or more lines. `put` sends one byte. */
void edge_serial_send(const uint8_t *message, size_t size, void (*put)(uint8_t byte));

#ifdef __cplusplus
}
#endif

#endif
