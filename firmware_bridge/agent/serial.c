#include "serial.h"

enum { FIRST = 0x06, FIRST_END = 0x09, CONTINUATION = 0x04, CONTINUATION_END = 0x14, BYTES_PER_LINE = 93 };

static const char DIGITS[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

static uint16_t checksum(uint16_t sum, uint8_t byte) { /* CRC-16 with polynomial 0x1021 */
    sum ^= (uint16_t)(byte << 8);
    for (int bit = 0; bit < 8; bit++) sum = (uint16_t)(sum & 0x8000 ? sum << 1 ^ 0x1021 : sum << 1);
    return sum;
}

static size_t finish_message(edge_serial *serial) {
    if (serial->size < 4) return 0;
    size_t length = (size_t)serial->message[0] << 8 | serial->message[1];
    if (length < 2 || serial->size != length + 2) return 0;
    uint16_t sum = 0;
    for (size_t i = 2; i < serial->size; i++) sum = checksum(sum, serial->message[i]);
    serial->size = 0;
    return sum ? 0 : length - 2;
}

static int base64_value(uint8_t byte) {
    for (int i = 0; i < 64; i++) {
        if (DIGITS[i] == (char)byte) return i;
    }
    return -1;
}

size_t edge_serial_take(edge_serial *serial, uint8_t byte) {
    if (byte == '\n') {
        bool is_line = serial->place == 2;
        serial->place = 0;
        return is_line ? finish_message(serial) : 0;
    }
    if (byte == FIRST || byte == CONTINUATION) {
        serial->mark = byte;
        serial->place = 1;
        return 0;
    }
    if (serial->place == 1) {
        bool is_first = serial->mark == FIRST;
        serial->place = byte == (is_first ? FIRST_END : CONTINUATION_END) ? 2 : 0;
        serial->bits = serial->pending = 0;
        if (is_first) serial->size = 0;
        return 0;
    }
    if (serial->place == 0 || byte == '=' || byte == '\r') return 0;
    int value = base64_value(byte);
    if (value < 0 || serial->size >= sizeof serial->message) {
        serial->place = 0;
        serial->size = 0;
        return 0;
    }
    serial->bits = serial->bits << 6 | (uint32_t)value;
    if (serial->pending++ == 0) return 0;
    serial->message[serial->size++] = (uint8_t)(serial->bits >> (8 - 2 * serial->pending));
    serial->pending &= 3;
    return 0;
}

void edge_serial_send(const uint8_t *message, size_t size, void (*put)(uint8_t byte)) {
    uint16_t sum = 0;
    for (size_t i = 0; i < size; i++) sum = checksum(sum, message[i]);
    size_t total = size + 4, length = size + 2;
    for (size_t line = 0; line < total; line += BYTES_PER_LINE) {
        put(line ? CONTINUATION : FIRST);
        put(line ? CONTINUATION_END : FIRST_END);
        size_t end = total < line + BYTES_PER_LINE ? total : line + BYTES_PER_LINE;
        for (size_t group = line; group < end; group += 3) {
            uint32_t bits = 0;
            for (size_t i = group; i < group + 3; i++) {
                uint8_t byte = 0;
                if (i < 2) byte = (uint8_t)(length >> (8 * (1 - i)));
                else if (i < size + 2) byte = message[i - 2];
                else if (i < end) byte = (uint8_t)(sum >> (8 * (total - 1 - i)));
                bits = bits << 8 | byte;
            }
            for (size_t i = 0; i < 4; i++) put(group + i <= end ? (uint8_t)DIGITS[bits >> (18 - 6 * i) & 63] : '=');
        }
        put('\n');
    }
}
